//go:build unix

package cli_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

const (
	atLeastOnce = "redlock run --at-least-once --skip-exit-code 9 "
	heldRun     = atLeastOnce + `--ttl 1h --id 1 job -- sh -c 'echo ready; read status; exit $status'`
	nextTrigger = atLeastOnce + "--id 1 job -- echo ran"
)

// A run that fails passes its status on, and is repeated until it succeeds. Then it is skipped.
func TestAtLeastOnce_Failure(t *testing.T) {
	b := newBed(t, 1)
	b.write("program", "\x7fELF for another processor")
	for _, flags := range []string{"--id 1", "--every 3650d", fmt.Sprint("--at ", time.Now().Unix())} {
		run := atLeastOnce + flags + " job "
		b.run(run+"-- ./program", 126, "failed to execute")
		require.Equal(t, "the output of a failure", b.run(run+"-- sh -c 'exit 7'", 7), "")
		require.Equal(t, "the output of a success", b.run(run+"-- echo ran", 0), "ran\n")
		require.Equal(t, "the output of a skipped run", b.run(run+"-- echo ran", 9), "")
		b.run(run+"--verbose -- true", 9, "has already finished")
	}
}

// A run during which redlock receives a signal is repeated, although its command exits with 0.
func TestAtLeastOnce_Signal(t *testing.T) {
	for name, sig := range map[string]syscall.Signal{"TERM": syscall.SIGTERM, "USR1": syscall.SIGUSR1} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1)
			const script = `trap "exit 0" TERM USR1; echo ready; read line`
			p := b.start(atLeastOnce + "--id 1 job -- sh -c '" + script + "'")
			p.expect("ready")
			p.signal(sig)
			p.wait(0, "does not count", "signal")

			// The command's parent is the keeper, whose signals are forwarded too.
			p = b.start(atLeastOnce + `--id 1 job -- sh -c 'trap "exit 0" ` + name + "; kill -" + name + " $PPID; read line'")
			p.wait(0, "does not count", "signal")

			// This command exits before the signal is forwarded. The outer shell becomes redlock.
			b.run(`sh -c "exec `+atLeastOnce+"--id 1 job -- sh -c 'kill -"+name+` \$0' \$\$"`, 0, "does not count", "signal")

			b.run(nextTrigger, 0, "ran")
			b.run(nextTrigger, 9)
		})
	}
}

// A run that is terminated because its lock is lost is repeated.
func TestAtLeastOnce_Lost(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(time.Hour)
	p := b.start(atLeastOnce + `--config config.json --id 1 job -- sh -c 'echo ready; read line'`)
	p.expect("ready")
	b.run("redlock unlock --yes job", 0, "released")
	p.wait(75, "the lock was lost")
	b.run(nextTrigger, 0, "ran")
}

// A run in progress blocks a trigger of any ID. That is no success, but is reported only where a skipped run is.
func TestAtLeastOnce_Blocked(t *testing.T) {
	b := newBed(t, 1)
	holder := b.start(heldRun)
	holder.expect("ready")
	const message = "blocked by a run in progress"
	same := b.start(atLeastOnce + "-n --id 1 job -- echo ran")
	other := b.start(atLeastOnce + "-n --id 2 job -- echo ran")
	verbose := b.start(atLeastOnce + "-n --id 2 --verbose -E 5 job -- true")
	b.startOnTerminal(atLeastOnce+"-n --id 2 job -- true").wait(1, message)
	verbose.wait(5, message)
	require.Equal(t, "the output for the same ID", same.wait(1), "")
	require.Equal(t, "the output for another ID", other.wait(1), "")
	holder.send("0\n")
	holder.wait(0)
	b.run(nextTrigger, 9)
	b.run(atLeastOnce+"--id 2 job -- echo ran", 0, "ran")
}

// A failed release is reported after a failed command too.
func TestAtLeastOnce_ReleaseFailed(t *testing.T) {
	b := newBed(t, 1)
	p := b.start(heldRun)
	p.expect("ready")
	b.servers[0].Kill(t)
	p.send("7\n")
	p.wait(7, "the release failed")
}

// A mark that cannot be set is reported as such, and leaves the command's status alone.
func TestAtLeastOnce_MarkFailed(t *testing.T) {
	b := newBed(t, 1)
	p := b.start(heldRun)
	p.expect("ready")
	allow := func(keys string) {
		require.NoError(t, b.servers[0].Client.Do(t.Context(), "ACL", "SETUSER", "default", "resetkeys", keys).Err())
	}
	allow("~job") // the lock, but not the mark
	p.send("0\n")
	if text := p.wait(0, "can be repeated"); strings.Contains(text, "release failed") {
		t.Errorf("the message blames the release:\n%s", text)
	}
	allow("~*")
	b.requireKeys(0)
	b.run(nextTrigger, 0, "ran")
}

// The flag is refused unless the run has an identity.
func TestAtLeastOnce_NoIdentity(t *testing.T) {
	b := newBed(t, 0)
	for _, flags := range []string{"", "--once 1h"} {
		b.run("redlock run --at-least-once "+flags+" job -- true", 64, "--at-least-once needs --every, --at or --id")
	}
}

//go:build unix

package cli_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

// stubborn is a script that reports SIGTERM but survives it, as does its child.
const stubborn = `sh -c 'trap "" TERM; sleep 60 & trap "echo got TERM" TERM; echo ready; wait; wait'`

// Signals reach the script and its children, and the lock is held until the script exits.
func TestRun_Signals(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", `trap : TERM HUP INT USR1; sh -c 'echo ready; exec sleep 60'; echo cleanup; read line; exit 3`)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT, syscall.SIGUSR1} {
		p := b.start("redlock run job -- sh script")
		p.expect("ready")
		p.signal(sig)
		p.expect("cleanup")
		b.requireKeys(1)
		p.send("\n")
		p.wait(3)
		b.requireKeys(0)
	}
}

// Under nohup, SIGHUP ends neither redlock nor the command.
func TestRun_Nohup(t *testing.T) {
	newBed(t, 1).run(`nohup redlock run job -- sh -c 'kill -HUP $PPID $$; exit 3'`, 3)
}

// Processes that outlast the grace period get SIGTERM under the lock and then SIGKILL, and both are reported.
func TestRun_Leftovers(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", stubborn+" & read line; exit 3")
	p := b.start("redlock run --grace 3 job -- sh script")
	p.expect("ready")
	p.send("\n")
	p.expect("got TERM")
	b.requireKeys(1)
	if out := p.wait(3, "redlock: killed "); !strings.Contains(out, "sent SIGTERM to ") {
		t.Errorf("SIGTERM was not reported:\n%s", out)
	}
	if strings.Contains(p.output, "job-witness") {
		t.Errorf("a helper is named as part of the job:\n%s", p.output)
	}
	b.requireKeys(0)
}

// A worker whose shell has died from SIGTERM drains under a renewed lock. It gets other signals, but
// no second SIGTERM.
func TestRun_Drain(t *testing.T) {
	b := newBed(t, 1)
	b.write("worker", `trap "echo got TERM" TERM; trap "echo drained; exit" USR1
		echo ready; while :; do sleep 0.1; done 2>/dev/null`)
	b.writeRenewing(shortTTL)
	p := b.start("redlock run --config config.json job -c 'sh worker; echo done'")
	p.expect("ready")
	p.signal(syscall.SIGTERM)
	p.expect("got TERM")
	b.run(fmt.Sprintf("redlock run -w %v -E 9 job true", shortTTL), 9)
	p.signal(syscall.SIGUSR1)
	if out := p.wait(143, "drained"); out != "ready\ngot TERM\ndrained\n" {
		t.Errorf("output = %q, want one SIGTERM and no message", out)
	}
	b.requireKeys(0)
}

// The end of the grace period does not repeat a forwarded SIGTERM.
func TestRun_DrainTooSlow(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", stubborn+"; echo done")
	p := b.start("redlock run --grace 0.2 job sh script")
	p.expect("ready")
	p.signal(syscall.SIGTERM)
	if out := p.wait(143, "redlock: killed "); strings.Contains(out, "sent SIGTERM") {
		t.Errorf("SIGTERM was repeated:\n%s", out)
	}
	b.requireKeys(0)
}

// A filter that outlives the command finishes its output under the lock.
func TestRun_SlowFilter(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", `echo data | tee >(redlock run -w 1 job true; echo "held $?"; cat) >/dev/null`)
	b.run("redlock run job bash script", 0, "held 1\ndata\n")
}

// Work that is cut short is a failure even if the command itself has succeeded.
func TestRun_LostAfterExit(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(time.Hour)
	p := b.startOnTerminal("redlock run --config config.json --grace 1h job -c 'sleep 60 &'")
	p.expect("the command has exited; waiting for")
	b.run("redlock unlock --yes job", 0)
	p.wait(75, "the lock was lost")
}

// kill -9 of redlock ends a script and its children without waiting for the TTL.
func TestRun_Killed(t *testing.T) {
	p := newBed(t, 1).start("redlock run --ttl 1h job -- " + stubborn)
	p.expect("ready")
	p.signal(syscall.SIGKILL)
	p.wait(137)
}

// If the lock cannot be renewed, the job is killed, even if it survives SIGTERM.
func TestRun_NotRenewed(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(shortTTL)
	p := b.start("redlock run --config config.json job -- " + stubborn)
	p.expect("ready")
	b.servers[0].Kill(t)
	p.wait(75, "could not be renewed")
}

// A lost lock ends the group long before the validity would.
func TestRun_Lost(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(time.Hour)
	p := b.start("redlock run --config config.json job -- " + stubborn)
	p.expect("ready")
	b.run("redlock unlock --yes job", 0)
	p.wait(75, "the lock was lost")
}

// A closed pipe does not keep redlock from releasing the lock, and still kills the command.
func TestRun_ClosedOutput(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", `mkfifo pipe; exec 3<>pipe 4>pipe 3<&-; redlock run --verbose job -c 'touch ran; echo x' >&4 2>&4`)
	b.run("sh script", 128+int(syscall.SIGPIPE))
	b.run("ls ran", 0)
	b.requireKeys(0)
}

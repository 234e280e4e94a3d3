//go:build unix

package cli_test

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The exit status is what a shell would report, and the lock is released.
func TestRun_Status(t *testing.T) {
	b := newBed(t, 3)
	b.run(`sh -c 'echo "exit 5" >plain; echo "#!/missing" >orphan; chmod +x plain orphan; touch data'`, 0)
	for command, status := range map[string]int{
		"true": 0, "sh -c 'exit 42'": 42, "sh -c 'kill -9 $$'": 137, "./plain": 5,
		"./data": 126, "/": 126, "no-such-program": 127, "./orphan": 127,
	} {
		b.run("redlock run job -- "+command, status)
		b.requireKeys(0)
	}
}

// The command inherits the standard streams and other open descriptors.
func TestRun_Streams(t *testing.T) {
	b := newBed(t, 1)
	b.write("in", "one\n")
	b.run(`redlock run job -- sh -c 'cat; echo two >&2; echo three >&3' <in >1 2>2 3>3`, 0)
	b.run("grep . 1 2 3", 0, "1:one\n2:two\n3:three\n")
}

// The command needs no environment and adds nothing to it, but never assumes nodes.
func TestRun_EmptyEnvironment(t *testing.T) {
	b := newBed(t, 1)
	bare := "env -i " + binDir + "/redlock run job "
	b.run(bare+"-- /usr/bin/env", 64, "no nodes")
	out := b.run(bare+`--nodes "$REDLOCK_NODES" -- env RAN=yes`, 0)
	require.Equal(t, "the environment", out, "RAN=yes\n")
}

// -n, -w and -E work as in flock(1), and without them the command waits.
func TestRun_Conflict(t *testing.T) {
	b := newBed(t, 3)
	holder := b.hold()
	for flags, status := range map[string]int{"-n": 1, "-w 0": 1, "-w .001": 1, "--timeout 50ms -E 9": 9, "-nE0": 0} {
		if out := b.run("redlock run "+flags+" job -- echo ran", status); out != "" {
			t.Errorf("%s: output %q, want none", flags, out)
		}
	}
	waiter := b.startOnTerminal("redlock run job -- echo ran")
	waiter.expect(`waiting for "job"`)
	holder.send("\n")
	holder.wait(7)
	waiter.wait(0, "ran")
	b.run("redlock run -w 1ns job -- echo ran", 0, "ran")
}

// Under --verbose, one line on standard error names the holder before any wait, except in the form of flock(1).
func TestRun_VerboseHolder(t *testing.T) {
	b := newBed(t, 1)
	host, err := os.Hostname()
	require.NoError(t, err)
	for _, flags := range []string{"", "-w 1h", "-s", "--id 1 -w 1h", "--once 1h -w 1h"} {
		holder := b.hold()
		held := fmt.Sprintf(`redlock: "job" is held by "%s:%d"`+"\n", host, holder.cmd.Process.Pid)
		for args, want := range map[string]string{
			"-n job -- true":     held + "redlock: failed to get lock\n",
			"-w 0.1 job -- true": held + "redlock: timeout while waiting to get lock\n",
			"-n job true":        "redlock: failed to get lock\n",
		} {
			require.Equal(t, "the output of "+args, b.run("redlock run --verbose "+args, 1), want)
		}
		waiter := b.start("redlock run --verbose " + flags + " job -- true >/dev/null")
		waiter.expect(held)
		holder.send("\n")
		holder.wait(7)
		require.Equal(t, "standard error with "+flags, waiter.wait(0), held)
	}
	b.run("redlock run -s job -- redlock run --verbose -n job -- true", 1, `"job" is held`+"\n")
	require.Equal(t, "standard error for a free lock", b.run("redlock run --verbose job -- true >/dev/null", 0), "")
	require.Equal(t, "the output of a skipped run", b.run("redlock run --verbose --once 1h job -- true", 0),
		`redlock: "job" has already run in this period`+"\n")
}

// A command keeps the lock beyond its TTL, also with a minority down.
func TestRun_Renewal(t *testing.T) {
	b := newBed(t, 3)
	b.servers[0].Kill(t)
	b.writeRenewing(shortTTL)
	b.run(fmt.Sprintf("redlock run --config config.json job -- redlock run -w %v -E 9 job -- true", shortTTL), 9)
}

// Fencing tokens increase, and are not passed on to the holder of another lock.
func TestRun_Fence(t *testing.T) {
	b := newBed(t, 3)
	var last uint64
	for range 2 {
		out := b.run("redlock run --fence job -- printenv REDLOCK_FENCE", 0)
		fence, _ := strconv.ParseUint(strings.TrimSpace(out), 10, 64)
		if fence <= last {
			t.Fatalf("fence %q after %d", out, last)
		}
		last = fence
		b.requireKeys(0)
	}
	b.run("redlock run --fence job -- redlock run inner -- sh -c 'echo ${REDLOCK_FENCE-unset}'", 0, "unset")
}

// A period runs once, even if it exceeds the restart guard. A missing command does not use it up.
func TestRun_Once(t *testing.T) {
	b := newBed(t, 3)
	b.writeGuarded()
	b.admit()
	for _, run := range []string{"redlock run --once 24h a", "redlock run --once 24h --config guard.yaml b"} {
		b.run(run+" -- no-such-program", 127)
		b.run(run+" -- sh -c 'exit 7'", 7)
		b.run(run+" -- sh -c 'exit 7'", 0)
		b.run(run+" -E 9 -- true", 9)
	}
}

// An outage does not change the status of a finished command, and is not mistaken for a conflict.
func TestRun_ReleaseFails(t *testing.T) {
	b := newBed(t, 1)
	holder := b.hold()
	b.servers[0].Kill(t)
	holder.send("\n")
	next := b.start("redlock run -n job -- true")
	holder.wait(7, "the release failed")
	next.wait(69, "no quorum")
}

// The flags decide how long run waits, even if a file that is shared with a program limits the attempts.
func TestRun_ConfigAttempts(t *testing.T) {
	b := newBed(t, 1)
	b.write("config.json", `{"nodes": "`+b.nodes+`", "attempts": 1}`)
	for _, flags := range []string{"", "-w 60"} {
		holder := b.hold()
		p := b.startOnTerminal("redlock run --config config.json " + flags + " job -- echo ran")
		p.expect("waiting")
		holder.send("\n")
		holder.wait(7)
		p.wait(0, "ran")
	}
}

// standby starts a run without -w, and returns when it has joined the queue for "job".
func standby(b *bed) *process {
	b.Helper()
	p := b.start("redlock run job -- echo ran")
	b.awaitOnAll("job", "1 waiting")
	return p
}

// A standby that has reached the nodes waits through an outage. One that never has fails.
func TestRun_StandbyOutage(t *testing.T) {
	b := newBed(t, 1)
	holder := b.hold()
	p := standby(b)
	b.servers[0].Kill(t)
	holder.signal(syscall.SIGKILL)
	b.run("redlock run job -- true", 69, "no quorum")
	p.expect("still waiting")
	b.servers[0].Restart(t)
	p.wait(0, "ran")
}

// A run that has reached its node allows for a failover. For a new one, a replica is a wrong setting.
func TestRun_StandbyFailover(t *testing.T) {
	b := newBed(t, 1)
	admin := b.servers[0].Client
	b.hold()
	p := standby(b)
	limited := b.start("redlock run -w 10 job -- true")
	b.awaitOnAll("job", "2 waiting")
	require.NoError(t, admin.Do(t.Context(), "REPLICAOF", loopback.Host, loopback.Port()).Err())
	p.expect("still waiting")
	b.run("redlock run job -- true", 78, "is a replica")
	limited.wait(69, "is a replica")
	require.NoError(t, admin.Do(t.Context(), "REPLICAOF", "NO", "ONE").Err())
	b.awaitOnAll("job", "1 waiting")
	b.run("redlock unlock -y job", 0)
	p.wait(0, "ran")
}

// Rejected credentials are not an outage to wait through.
func TestRun_StandbyRejected(t *testing.T) {
	b := newBed(t, 1)
	b.hold()
	p := standby(b)
	admin := b.servers[0].Client.Pipeline()
	admin.ConfigSet(t.Context(), "requirepass", "changed")
	admin.ClientKillByFilter(t.Context(), "TYPE", "normal")
	admin.ClientKillByFilter(t.Context(), "TYPE", "pubsub")
	_, err := admin.Exec(t.Context())
	require.NoError(t, err)
	p.wait(78, "password")
}

// Flags between NAME and "--" are those of run, and what cannot work is refused with its reason.
func TestRun_Arguments(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock run job --fence -w 60 -- sh -c 'echo ${REDLOCK_FENCE:+fenced}'", 0, "fenced")
	b.run("redlock run job -n -c 'exit 3'", 3)
	b.run("redlock run job --help -- false", 0, "The exit status is", "Usage:", "Flags:", "A skipped run")
	b.run("redlock run -V", 0, "redlock version")
	b.run("redlock run --once 1h once no-such-program", 127)
	b.run("redlock run --once 1h once echo ran", 0, "ran")
	for args, message := range map[string]string{
		"-xu job true": "redlock unlock", "-n 9": "file descriptor",
		"job -n true": "must precede NAME", "job -c true -- true": "exactly one", "job": "NAME COMMAND",
	} {
		b.run("redlock run "+args, 64, message)
	}
}

// A node that rejects the password is reported although the others are a quorum. One that is down is routine.
func TestRun_NodeWarning(t *testing.T) {
	b := newBed(t, 2)
	third := b.add(servers.Options{Password: "another"})
	b.nodes = strings.Replace(b.nodes, "another", password, 1)
	const run = " job -- sh -c 'echo ran; read line'"
	p := b.start("redlock run" + run)
	p.expect("warning: node " + third.Addr)
	p.expect("password")
	p.send("\n")
	p.wait(0)

	third.Kill(t)
	require.Equal(t, "output", b.run("redlock run job -- true", 0), "")
	p = b.start("redlock run --verbose" + run)
	p.expect("warning: node " + third.Addr)
	p.send("\n")
	p.wait(0)
}

// A node that rejects writes is reported like one that is down: once, and only under --verbose. That does not
// hide its outage.
func TestRun_NodeRejects(t *testing.T) {
	b := newBed(t, 2)
	healthy := b.nodes
	for code, fault := range map[string][]any{
		"OOM":    {"CONFIG", "SET", "maxmemory", 1},
		"NOPERM": {"ACL", "SETUSER", "default", "-set"},
	} {
		third := b.add(servers.Options{})
		require.NoError(t, third.Client.Do(t.Context(), fault...).Err())
		b.nodes = healthy + " " + third.URI()
		b.writeRenewing(time.Hour) // the renewals try to repair the node
		const run = " --config config.json job -- sh -c 'read line'"

		silent := b.start("redlock run" + run)
		require.Eventually(t, func() error {
			if stats := third.Client.Info(t.Context(), "errorstats").Val(); !strings.Contains(stats, "errorstat_"+code) {
				return fmt.Errorf("the server has not replied with %s", code)
			}
			return nil
		})
		silent.send("\n")
		require.Equal(t, "output", silent.wait(0), "")

		verbose := b.start("redlock run --verbose" + run)
		verbose.expect("warning: node " + third.Addr + " does not vote")
		third.Kill(t)
		verbose.expect("warning: node " + third.Addr + " does not vote")
		verbose.send("\n")
		require.Equal(t, "warnings", strings.Count(verbose.wait(0), "warning"), 2)
	}
}

// A positive -w limits the wait for a grace period, which a scheduled run outlasts.
func TestRun_GracePeriod(t *testing.T) {
	b := newBed(t, 0)
	s := b.addYoung(servers.Options{})
	p := proxy.Start(t, s.Addr)
	uptime := regexp.MustCompile(`uptime_in_seconds:(\d+)`)
	p.Handle(func(m proxy.Message) proxy.Action { // the server is young for each process, however late that starts
		if match := uptime.FindSubmatch(m.Raw); match != nil {
			copy(match[1], bytes.Repeat([]byte("0"), len(match[1])))
		}
		return proxy.Pass
	})
	b.nodes = "redis://" + p.Addr
	b.run("redlock run -w 0.5 job -- true", 69, "has just started")
	b.run("redlock run -w 0.5 --every 1h job -- echo ran", 0, "ran")
}

package cli_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// container returns a prefix that makes a command the first process of a container. Root needs no user namespace.
func (b *bed) container() string {
	b.Helper()
	var failures []byte
	for _, unshare := range []string{"unshare", "unshare --map-root-user"} {
		prefix := unshare + " --pid --kill-child --mount-proc "
		out, err := exec.Command("sh", "-c", prefix+"true").CombinedOutput()
		if err == nil {
			return prefix
		}
		failures = append(failures, out...)
	}
	b.Skipf("no PID namespaces (on an Ubuntu host, run make ubuntu): %s", failures)
	return ""
}

// family returns pid and its descendants, parents first.
func family(pid int) []int {
	all := []int{pid}
	for _, child := range children(pid) {
		all = append(all, family(child)...)
	}
	return all
}

// named returns those in the family of pid that have one of the names.
func named(pid int, names ...string) []int {
	return slices.DeleteFunc(family(pid), func(pid int) bool {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		return !slices.Contains(names, strings.TrimSpace(string(name)))
	})
}

// allBut selects a family without the worker of the given name.
func allBut(worker string) func(int) []int {
	return func(pid int) []int {
		return slices.DeleteFunc(family(pid), func(pid int) bool {
			args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
			return string(args) == "sh\x00worker\x00"+worker+"\x00"
		})
	}
}

// However a job is stopped, its workers get the signal, and finish under the lock. They get it once,
// unless the sender repeats it or redlock cannot tell who has it.
//
// Redlock treats signals to several of its processes as a single stop only if they arrive within 150 ms for a
// systemd unit, and otherwise within a second. The cases that depend on this run alone.
func TestStop_Ways(t *testing.T) {
	// One worker is in the command's process group, and one has its own session. The command dies from the stop signal.
	// It is ready when setsid has exited. Until then, a walk of the tree can miss the worker that changes its parent.
	const script = `trap '' HUP; env --default-signal sh worker attached &
		setsid --fork env --default-signal sh worker detached; echo ready; exec sleep 60`
	// Only a privileged process can leave its cgroup, so a mount makes /proc say that it has.
	const worker = `for sig in TERM INT HUP; do trap "echo $1 got $sig" $sig; done; trap ': >drained' USR1
		[ "$MOVED" != $1 ] || mount --bind worker /proc/$$/cgroup || exit
		echo ready; until [ -e drained ]; do sleep 0.05; done 2>/dev/null`

	itself := func(pid int) []int { return []int{pid} }
	group := func(pid int) []int { return []int{-pid} }
	childrenFirst := func(pid int) []int { return append(children(pid), pid) }
	pidof := func(pid int) []int { return named(pid, "redlock", "job-keeper") }
	session := func(leader int) []int {
		return slices.DeleteFunc(family(leader), func(pid int) bool {
			id, _, _ := syscall.RawSyscall(syscall.SYS_GETSID, uintptr(pid), 0, 0)
			return int(id) != leader
		})
	}
	const nested = "redlock run outer "
	for name, c := range map[string]struct {
		prefix    string
		container bool
		targets   func(pid int) []int // nil for Ctrl-C
		sig       syscall.Signal
		hangUp    bool // SIGHUP follows, as with SendSIGHUP=yes
		status    int
		repeats   bool
		alone     bool
	}{
		"process ID":         {targets: itself, sig: syscall.SIGTERM, status: 143},
		"process ID, nested": {prefix: nested, targets: itself, sig: syscall.SIGTERM, status: 143},
		"group":              {targets: group, sig: syscall.SIGTERM, status: 143},
		"children":           {targets: children, sig: syscall.SIGTERM, status: 143},
		"children, itself":   {targets: childrenFirst, sig: syscall.SIGTERM, status: 143, alone: true},
		"pidof":              {targets: pidof, sig: syscall.SIGTERM, hangUp: true, status: 143, alone: true},
		"session":            {targets: session, sig: syscall.SIGTERM, status: 143, repeats: true},
		"unit":               {targets: family, sig: syscall.SIGTERM, hangUp: true, status: 143, alone: true},
		"unit, nested":       {prefix: nested, targets: family, sig: syscall.SIGTERM, hangUp: true, status: 143, alone: true},
		"unit, attached worker moved": {
			prefix: "env MOVED=attached ", container: true,
			targets: allBut("attached"), sig: syscall.SIGTERM, status: 143, repeats: true,
		},
		"unit, detached worker moved": {
			prefix: "env MOVED=detached ", container: true,
			targets: allBut("detached"), sig: syscall.SIGTERM, status: 143, repeats: true,
		},
		"container":         {container: true, targets: itself, sig: syscall.SIGTERM, status: 143},
		"container, SIGINT": {container: true, targets: itself, sig: syscall.SIGINT, status: 130},
		"Ctrl-C":            {sig: syscall.SIGINT, status: 130},
		"timeout":           {prefix: "timeout 1h ", targets: itself, sig: syscall.SIGALRM, status: 124, repeats: true},
	} {
		t.Run(name, func(t *testing.T) {
			setUp := newBed
			if c.alone {
				setUp = newSerialBed
			}
			b := setUp(t, 1)
			b.need("env --default-signal")
			b.need("setsid --fork")
			b.write("script", script)
			b.write("worker", worker)
			line := c.prefix + "redlock run --grace 1h job sh script"
			if c.container {
				line = b.container() + line
			}
			start := b.start
			if c.targets == nil {
				start = b.startOnTerminal
			}
			p := start(line)
			for range 3 { // the command and its workers
				p.expect("ready")
			}
			pid := p.cmd.Process.Pid
			if c.container {
				pid = children(pid)[0]
			}
			awaitWitnesses(t, pid)
			holder := named(pid, "redlock")[0]

			want := []string{"attached got TERM", "detached got TERM"}
			if c.sig == syscall.SIGINT {
				want = []string{"attached got INT", "detached got INT"}
			}
			if c.hangUp {
				want = append(want, "attached got HUP")
			}
			if c.targets == nil {
				p.send(ctrlC)
			} else {
				targets := c.targets(pid)
				for _, target := range targets {
					syscall.Kill(target, c.sig)
				}
				for _, target := range targets {
					if c.hangUp {
						syscall.Kill(target, syscall.SIGHUP)
					}
				}
			}
			for _, text := range want {
				p.seen = 0 // the order is undefined
				p.expect(text)
			}
			b.requireKeys(1)
			syscall.Kill(holder, syscall.SIGUSR1) // it follows any signal that is forwarded
			out := p.wait(c.status)
			b.requireKeys(0)
			for _, text := range want {
				if n := strings.Count(out, text); n > 1 && !c.repeats {
					t.Errorf("%q appears %d times, want once:\n%s", text, n, out)
				}
			}
		})
	}
}

// A sender that kills each parent before it lists the children misses the orphans. They get SIGTERM before SIGKILL.
func TestStop_MissedWorker(t *testing.T) {
	b := newSerialBed(t, 1) // the worker has only the grace period to report SIGTERM
	b.write("worker", `trap "echo got TERM; exit" TERM; echo ready; while :; do sleep 0.05; done 2>/dev/null`)
	p := b.start("redlock run --grace 1s job sh -c 'sh worker missed; :'")
	p.expect("ready")
	pid := p.cmd.Process.Pid
	awaitWitnesses(t, pid)
	for _, target := range allBut("missed")(pid) {
		syscall.Kill(target, syscall.SIGTERM)
	}
	p.expect("got TERM")
	p.wait(143)
}

// awaitWitnesses waits until each keeper in the family of pid has its witness.
func awaitWitnesses(t *testing.T, pid int) {
	t.Helper()
	require.Eventually(t, func() error {
		if len(named(pid, "job-witness")) != len(named(pid, "job-keeper")) {
			return errors.New("a witness is not ready")
		}
		return nil
	})
}

package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// startKept starts a job with an escaped process, and returns the ID of the command's parent.
func startKept(b *bed) (p *process, keeper int) {
	b.write("script", `trap 'echo "$PPID forwarded"' USR1; trap 'exit 3' TERM
		setsid --fork sh -c 'trap "" USR1; echo ready; exec sleep 60'; while :; do sleep 0.1; done 2>/dev/null`)
	p = b.start("redlock run job sh script")
	p.expect("ready\n")
	start := p.seen
	p.signal(syscall.SIGUSR1)
	p.expect(" forwarded")
	keeper, err := strconv.Atoi(strings.Fields(p.output[start:])[0])
	if err != nil || keeper <= 1 {
		b.Fatalf("no parent in %q", p.output)
	}
	return p, keeper
}

// The command's parent is the keeper. Signals to it are forwarded, it cannot be stopped, and the job
// does not survive it.
func TestKeeper_Signals(t *testing.T) {
	b := newBed(t, 1)
	p, keeper := startKept(b)
	syscall.Kill(keeper, syscall.SIGSTOP)
	syscall.Kill(keeper, syscall.SIGTERM)
	p.wait(3)

	p, keeper = startKept(b)
	syscall.Kill(keeper, syscall.SIGKILL)
	p.wait(137, "keeper process has died")
	b.requireKeys(0)
}

// family returns pid and its descendants, parents first.
func family(pid int) []int {
	all := []int{pid}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for field := range strings.FieldsSeq(string(text)) {
			child, _ := strconv.Atoi(field)
			all = append(all, family(child)...)
		}
	}
	return all
}

// The job gets a signal once: if all processes get it, as from systemd, and if only those of this program do.
func TestKeeper_SignalOnce(t *testing.T) {
	isProgram := func(pid int) bool {
		path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		return filepath.Base(path) == "redlock"
	}
	for name, c := range map[string]struct {
		prefix   string
		selected func(pid int) bool
	}{
		"systemd":        {"", func(int) bool { return true }},
		"systemd nested": {"redlock run outer -- ", func(int) bool { return true }},
		"pidof":          {"", isProgram},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1)
			b.write("script", `trap 'echo term' TERM; trap 'echo usr1; exit' USR1; echo ready; while :; do read line; done`)
			p := b.start(c.prefix + "redlock run job -- sh script")
			p.expect("ready")
			for _, pid := range family(p.cmd.Process.Pid) {
				if c.selected(pid) {
					syscall.Kill(pid, syscall.SIGTERM)
				}
			}
			p.expect("term")
			p.signal(syscall.SIGUSR1) // it follows any SIGTERM that is forwarded
			p.expect("usr1")
			p.status()
			require.Equal(t, "number of SIGTERMs", strings.Count(p.output, "term"), 1)
		})
	}
}

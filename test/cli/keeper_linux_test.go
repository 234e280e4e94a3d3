package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

// The job gets a signal once, whether all processes get it, as from systemd, or only some of its ancestors.
func TestKeeper_SignalOnce(t *testing.T) {
	type selection = func(all []int) []int
	everyone := func(all []int) []int { return all }
	named := func(names ...string) selection {
		return func(all []int) []int {
			return slices.DeleteFunc(all, func(pid int) bool {
				name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
				return !slices.Contains(names, strings.TrimSpace(string(name)))
			})
		}
	}
	for name, c := range map[string]struct {
		prefix   string
		selected selection
	}{
		"systemd":        {"", everyone},
		"systemd nested": {"redlock run outer -- ", everyone},
		"pidof":          {"", named("redlock", "job-keeper")},
		"children":       {"", named("job-keeper", "job-witness")},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1)
			b.write("script", `trap 'echo term' TERM; trap 'echo hup' HUP; trap 'echo usr1; exit' USR1
				echo ready; while :; do read line; done`)
			p := b.start(c.prefix + "redlock run job -- sh script")
			p.expect("ready")
			for _, pid := range c.selected(family(p.cmd.Process.Pid)) {
				syscall.Kill(pid, syscall.SIGTERM)
				syscall.Kill(pid, syscall.SIGHUP) // as with SendSIGHUP=yes
			}
			for !strings.Contains(p.output, "term") || !strings.Contains(p.output, "hup") {
				require.Equal(t, "running", p.read(), true)
			}
			p.signal(syscall.SIGUSR1) // it follows any signal that is forwarded
			p.expect("usr1")
			p.status()
			require.Equal(t, "number of SIGTERMs", strings.Count(p.output, "term"), 1)
			require.Equal(t, "number of SIGHUPs", strings.Count(p.output, "hup"), 1)
		})
	}
}

package rollout_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// Fencing tokens increase as a lock alternates between versions, and Resume preserves them.
func TestFence(t *testing.T) {
	bothWays(t, withFences, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-fenced", "-guard=2h", "job", nodes}
		a, b := start(t, first, args), start(t, second, args)
		a.want(t, "admit", "ok")
		// Counters ahead of the clock make the order depend on the shared counters alone.
		last := time.Now().Add(time.Hour).UnixMicro()
		counters := map[string]any{}
		for i := range 1024 {
			counters[strconv.Itoa(i)] = last
		}
		for _, s := range three {
			if err := s.Client.HSet(t.Context(), "redlock:{fence}", counters).Err(); err != nil {
				t.Fatal(err)
			}
		}
		for range 4 {
			token := a.acquire(t)
			text := a.ask("fence")
			fence, err := strconv.ParseInt(text, 10, 64)
			if err != nil || fence <= last {
				t.Fatalf("fencing token %q follows %d", text, last)
			}
			last = fence
			awaitKey(t, three, "job", 1)
			a.want(t, "detach", token)
			b.want(t, "resume "+token, token)
			b.want(t, "fence", text)
			b.want(t, "extend", token)
			b.want(t, "unlock", token)
			awaitKey(t, three, "job", 0)
			a, b = b, a
		}
	})
}

// Nodes that one version admits serve the other, and a restart quarantines them for both.
func TestGuard_Admit(t *testing.T) {
	bothWays(t, withFences, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-fenced", "-guard=2h", "job", nodes}
		for range 2 {
			for _, program := range []string{first, second, first} {
				start(t, program, args).wantQuarantine(t)
			}
			admitter := start(t, first, args)
			admitter.want(t, "admit", "ok")
			share(t, start(t, second, args), admitter)
			for _, s := range three {
				s.Restart(t)
			}
		}
	})
}

// A quarantine that one version has waited out is over for the other version too.
func TestGuard_Elapsed(t *testing.T) {
	bothWays(t, withFences, func(t *testing.T, first, second string) {
		node := servers.Start(t, servers.Redis80, servers.Options{}).URI()
		waiter := start(t, first, []string{"-guard=2s", "a", node})
		waiter.wantQuarantine(t)
		eventually(t, "the end of the quarantine", func() bool { return isToken(waiter.ask("try")) })
		start(t, second, []string{"-guard=2s", "b", node}).acquire(t)
	})
}

// The guard with which one version admitted a node limits the TTLs of the other.
func TestGuard_LimitsTTL(t *testing.T) {
	bothWays(t, withFences, func(t *testing.T, first, second string) {
		_, nodes := startNodes(t)
		start(t, first, []string{"-guard=1m", "job", nodes}).want(t, "admit", "ok")
		if got := start(t, second, []string{"-guard=2h", "job", nodes}).ask("try"); !strings.HasPrefix(got, "no quorum") {
			t.Errorf("try = %q, want no quorum", got)
		}
	})
}

func (p *process) wantQuarantine(t *testing.T) {
	t.Helper()
	got := p.ask("try")
	if !strings.Contains(got, "kept out") && !strings.Contains(got, "quarantine") {
		t.Fatalf("try = %q, want a quarantine", got)
	}
}

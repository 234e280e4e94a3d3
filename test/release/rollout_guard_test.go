package release_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
	"github.com/redlock-go/redlock/test/internal/versions"
)

// guardVersions are the first released version with fencing tokens and the restart guard, and the recent ones.
var guardVersions = append(versions.Since(versions.WithQueue), versions.WithFences)

// Fencing tokens increase as a lock alternates between versions, and Resume preserves them.
func TestRollout_Fence(t *testing.T) {
	t.Parallel()
	bothWays(t, guardVersions, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-fenced", "-guard=2h", "job", nodes}
		a, b := start(t, first, args...), start(t, second, args...)
		a.admit(three)
		// Counters ahead of the clock make the order depend on the shared counters alone.
		last := time.Now().Add(time.Hour).UnixMicro()
		counters := map[string]any{}
		for i := range 1024 {
			counters[strconv.Itoa(i)] = last
		}
		for _, s := range three {
			require.NoError(t, s.Client.HSet(t.Context(), "redlock:{fence}", counters).Err())
		}
		for range 4 {
			token := a.acquire()
			text := a.call("fence")
			fence, err := strconv.ParseInt(text, 10, 64)
			if err != nil || fence <= last {
				t.Fatalf("fencing token %q follows %d", text, last)
			}
			last = fence
			awaitKey(t, three, "job", 1)
			a.expect("detach", token)
			b.expect("resume "+token, token)
			b.expect("fence", text)
			b.expect("extend", token)
			b.expect("unlock", token)
			awaitKey(t, three, "job", 0)
			a, b = b, a
		}
	})
}

// Nodes that one version admits serve the other, and a restart quarantines them for both.
func TestRollout_GuardAdmit(t *testing.T) {
	t.Parallel()
	bothWays(t, guardVersions, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-fenced", "-guard=2h", "job", nodes}
		for range 2 {
			for _, path := range []string{first, second, first} {
				start(t, path, args...).requireQuarantine()
			}
			admitter := start(t, first, args...)
			admitter.admit(three)
			share(t, start(t, second, args...), admitter)
			for _, s := range three {
				s.Restart(t)
			}
		}
	})
}

// A quarantine that one version has waited out is over for the other version too.
func TestRollout_GuardElapsed(t *testing.T) {
	t.Parallel()
	bothWays(t, guardVersions, func(t *testing.T, first, second string) {
		node := servers.Start(t, servers.Default, servers.Options{}).URI()
		waiter := start(t, first, "-guard=5s", "a", node)
		waiter.requireQuarantine()
		require.Eventually(t, func() error {
			if reply := waiter.call("try"); !isToken(reply) {
				return fmt.Errorf("try = %q, want a token", reply)
			}
			return nil
		})
		start(t, second, "-guard=5s", "b", node).acquire()
	})
}

// Earlier versions share the incarnation that the current one has kept for a server that has freed its backlog.
func TestRollout_GuardFreedBacklog(t *testing.T) {
	t.Parallel()
	pair := servers.StartN(t, servers.Default, 2, servers.Options{Config: []string{"repl-diskless-sync no"}})
	s := pair[0]
	s.CopyFrom(t, pair[1])
	args := []string{"-guard=2h", "job", s.URI()}
	earlier := start(t, program(t, versions.WithLongMarks), args...)
	earlier.admit([]*servers.Server{s})
	s.FreeBacklog(t)
	share(t, start(t, program(t, versions.Current), args...), earlier)
}

// The guard with which one version admitted a node limits the TTLs of the other.
func TestRollout_GuardLimitsTTL(t *testing.T) {
	t.Parallel()
	bothWays(t, guardVersions, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		start(t, first, "-guard=1m", "job", nodes).admit(three)
		start(t, second, "-guard=1m", "within the limit", nodes).acquire()
		got := start(t, second, "-guard=2h", "job", nodes).call("try")
		if !strings.HasPrefix(got, "no quorum") {
			t.Errorf("try = %q, want no quorum", got)
		}
	})
}

// admit repeats Admit until every server grants "job", the resource of p. Admit passes over a new server that is
// slow to reply, as it may have restarted, and still succeeds if the others are a majority.
func (p *process) admit(all []*servers.Server) {
	p.t.Helper()
	require.Eventually(p.t, func() error {
		if reply := p.call("admit"); reply != "ok" && !isToken(reply) { // a token is that of the last round
			return fmt.Errorf("admit = %q", reply)
		}
		token := p.acquire()
		defer p.expect("unlock", token)
		for _, s := range all {
			if s.Client.Exists(p.t.Context(), "job").Val() == 0 {
				return fmt.Errorf("%s has not granted the lock", s.Addr)
			}
		}
		return nil
	})
	awaitKey(p.t, all, "job", 0)
}

func (p *process) requireQuarantine() {
	p.t.Helper()
	got := p.call("try")
	if !strings.Contains(got, "kept out") && !strings.Contains(got, "quarantine") {
		p.t.Fatalf("try = %q, want a quarantine", got)
	}
}

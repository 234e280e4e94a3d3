package release_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Fencing tokens increase as a lock alternates between versions, and Resume preserves them.
func TestRollout_Fence(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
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
	bothWays(t, func(t *testing.T, first, second string) {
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
	bothWays(t, func(t *testing.T, first, second string) {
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

// Both versions keep the incarnation of a server that has freed its backlog.
func TestRollout_GuardFreedBacklog(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
		pair := servers.StartN(t, servers.Default, 2, servers.Options{Config: []string{"repl-diskless-sync no"}})
		s := pair[0]
		s.CopyFrom(t, pair[1])
		args := []string{"-guard=2h", "job", s.URI()}
		admitter := start(t, first, args...)
		admitter.admit([]*servers.Server{s})
		s.FreeBacklog(t)
		share(t, start(t, second, args...), admitter)
	})
}

// Admitting a node for one key prefix leaves it quarantined for another, whichever versions use the two.
func TestRollout_GuardTwoPrefixes(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		plain, prefixed := []string{"-guard=2h", "job", nodes}, []string{"-prefix=b:", "-guard=2h", "job", nodes}
		for _, admitters := range [][]string{{first}, {first, second}} {
			for _, path := range admitters {
				start(t, path, plain...).admit(three)
			}
			start(t, first, prefixed...).requireQuarantine()
			start(t, second, prefixed...).requireQuarantine()
		}
		admitter := start(t, second, prefixed...)
		admitter.admitKey(three, "b:job")
		share(t, start(t, first, prefixed...), admitter)
	})
}

// The guard with which one version admitted a node limits the TTLs of the other.
func TestRollout_GuardLimitsTTL(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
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
	p.admitKey(all, "job")
}

// admitKey is like admit, for a process whose resource has the given key.
func (p *process) admitKey(all []*servers.Server, key string) {
	p.t.Helper()
	require.Eventually(p.t, func() error {
		if reply := p.call("admit"); reply != "ok" && !isToken(reply) { // a token is that of the last round
			return fmt.Errorf("admit = %q", reply)
		}
		token := p.acquire()
		defer p.expect("unlock", token)
		for _, s := range all {
			if s.Client.Exists(p.t.Context(), key).Val() == 0 {
				return fmt.Errorf("%s has not granted the lock", s.Addr)
			}
		}
		return nil
	})
	awaitKey(p.t, all, key, 0)
}

func (p *process) requireQuarantine() {
	p.t.Helper()
	got := p.call("try")
	if !strings.Contains(got, "quarantine") {
		p.t.Fatalf("try = %q, want a quarantine", got)
	}
}

package recipes_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// Ten free resources take one round trip. They are sorted, deduplicated and renewed.
func TestLockAll_Free(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		require.NoError(t, m.Ping(t.Context()))
		start := time.Now()
		g, err := recipes.LockAll(t.Context(), m, strings.Split("jihgfedcbaa", ""))
		require.NoError(t, err)
		require.Equal(t, "duration", time.Since(start), roundTrip)
		names := ""
		for _, lock := range g.Locks() {
			names += lock.Resource()
		}
		require.Equal(t, "resources", names, "abcdefghij")
		faketime.Sleep(11 * time.Second)
		require.NoError(t, g.Err())
		require.NoError(t, g.Locks()[3].Unlock(t.Context()))
		require.NoError(t, g.Unlock(t.Context()))
		n.wantKeys("")
	})
}

// A waiting call holds only the resources before the one that it waits for.
func TestLockAll_Waits(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		b := n.hold("b")
		m := n.manager()
		done := background(func() error { return errOf(recipes.LockAll(t.Context(), m, abc)) })
		faketime.Sleep(time.Second)
		n.wantKeys("a b")
		require.NoError(t, b.Unlock(t.Context()))
		require.NoError(t, require.Receive(t, "the background call", done))
		n.wantKeys("a b c")
	})
}

// Waiting for one resource after another takes a constant number of requests for each.
func TestLockAll_Cost(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const size = 100
		var resources []string
		for i := range size {
			resources = append(resources, fmt.Sprintf("r%03d", i))
			ttl := time.Duration(i+1) * 50 * time.Millisecond
			n.each(func(node *fakeredis.Node) { node.Set(resources[i], fmt.Sprintf("%032x@other", i), ttl) })
		}
		require.NoError(t, errOf(recipes.LockAll(t.Context(), n.manager(), resources, redlock.WithTTL(time.Minute))))
		require.Between(t, "requests", len(n.nodes[0].Commands()), size, 16*size)
	})
}

// Waiting for one resource after another takes a constant amount of memory for each.
func TestLockAll_Memory(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const size = 300
		var resources []string
		for i := range size {
			resources = append(resources, fmt.Sprintf("r%03d", i))
			ttl := time.Duration(i+1) * 20 * time.Millisecond
			n.each(func(node *fakeredis.Node) { node.Set(resources[i], fmt.Sprintf("%032x@other", i), ttl) })
		}
		n.hold("z")
		m := n.manager()
		before := heapInUse()
		done := background(func() error {
			return errOf(recipes.LockAll(timeout(t, 9*time.Second), m, append(resources, "z"), redlock.WithTTL(time.Minute)))
		})
		faketime.Sleep(8 * time.Second)
		require.Equal(t, "len(Held)", len(m.Held()), size)
		require.Between(t, "bytes for each resource, with the servers' logs", (heapInUse()-before)/size, 1, 30<<10)
		require.ErrorIs(t, <-done, redlock.ErrTaken)
	})
}

func heapInUse() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// A failed call holds nothing.
func TestLockAll_None(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.hold("b")
		m := n.manager()
		require.ErrorIs(t, errOf(recipes.LockAll(timeout(t, time.Second), m, abc)), context.DeadlineExceeded)
		require.ErrorIs(t, errOf(recipes.LockAll(t.Context(), m, abc, redlock.WithWait(0))), redlock.ErrTaken)
		require.ErrorIs(t, errOf(recipes.LockAll(t.Context(), m, abc, redlock.WithWait(time.Second))), redlock.ErrTaken)
		requirelock.ConfigError(t, errOf(recipes.LockAll(t.Context(), m, []string{"a", ""})), "resource")
		requirelock.ConfigError(t, errOf(recipes.LockAll(t.Context(), m, nil)), "resources")
		requirelock.ConfigError(t, recipes.DoAll(t.Context(), m, abc, nil), "fn")
		require.ErrorIs(t, m.Do(t.Context(), "c", func(ctx context.Context, _ *redlock.Lock) error {
			return errOf(recipes.LockAll(ctx, m, abc))
		}), redlock.ErrAlreadyHeld)
		n.wantKeys("b")
		time.AfterFunc(time.Second, func() { m.Close(t.Context()) })
		require.ErrorIs(t, errOf(recipes.LockAll(t.Context(), m, abc)), redlock.ErrClosed)
		n.wantKeys("b")
	})
}

// The loss of a lock ends the wait for the others.
func TestLockAll_LostWhileWaiting(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.hold("c")
		operator := n.manager()
		time.AfterFunc(time.Second, func() { operator.ForceUnlock(t.Context(), "a") })
		ctx := timeout(t, 10*time.Second)
		require.ErrorIs(t, errOf(recipes.LockAll(ctx, n.manager(), abc)), redlock.ErrLost)
		require.NoError(t, ctx.Err())
		n.wantKeys("c")
	})
}

// The loss of a lock that the call had to wait for also ends the wait for the others.
func TestLockAll_AwaitedLockLost(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		b := n.hold("b")
		n.hold("c")
		m := n.manager()
		ctx := timeout(t, 9*time.Second)
		done := background(func() error { return errOf(recipes.LockAll(ctx, m, abc)) })
		faketime.Sleep(time.Second)
		require.NoError(t, b.Unlock(t.Context()))
		faketime.Sleep(time.Second)
		require.Equal(t, "len(Held)", len(m.Held()), 2)

		require.NoError(t, n.manager().ForceUnlock(t.Context(), "b"))
		require.ErrorIs(t, <-done, redlock.ErrLost)
		require.NoError(t, ctx.Err())
		n.wantKeys("c")
	})
}

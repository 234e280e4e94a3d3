package recipes_test

import (
	"context"
	"fmt"
	"math/rand/v2"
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

func numbered(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%s%04d", prefix, i))
	}
	return names
}

// Of simultaneous calls that do not wait, exactly one gets a free set, also if their sets only overlap.
func TestLockAll_Simultaneous(t *testing.T) {
	type contest struct{ callers, managers, own, common int }
	simulateEach(t, map[string]contest{
		"one manager":  {callers: 2, managers: 1, common: 4},
		"two managers": {callers: 2, managers: 2, common: 4},
		"own cart":     {callers: 2, managers: 2, own: 1, common: 3},
		"sixteen":      {callers: 2, managers: 2, own: 13, common: 3},
		"crowd":        {callers: 12, managers: 3, own: 1, common: 3},
	}, func(t *testing.T, n *network, c contest) {
		var managers []*redlock.Manager
		for range c.managers {
			managers = append(managers, n.manager())
		}
		book := func(context.Context, *recipes.Group) error {
			faketime.Sleep(time.Second)
			return nil
		}
		for range 20 {
			var calls []<-chan error
			for i := range c.callers {
				set := append(numbered(fmt.Sprint("cart", i, ":"), c.own), numbered("seat", c.common)...)
				calls = append(calls, background(func() error {
					return recipes.DoAll(unhurried{t.Context()}, managers[i%c.managers], set, book, redlock.WithWait(0))
				}))
			}
			winners := 0
			for _, call := range calls {
				if err := <-call; err == nil {
					winners++
				} else {
					require.ErrorIs(t, err, redlock.ErrTaken)
				}
			}
			require.Equal(t, "winners", winners, 1)
			n.wantKeys("")
		}
	})
}

// An unhurried context delays each caller of Err at random, so that concurrent batches interleave on any machine.
type unhurried struct{ context.Context }

func (c unhurried) Err() error {
	faketime.Sleep(rand.N(roundTrip / 10))
	return c.Context.Err()
}

// Only a call that cannot wait takes more than one round trip for free resources.
func TestLockAll_RoundTrips(t *testing.T) {
	type call struct {
		resources  int
		wait, want time.Duration
	}
	simulateEach(t, map[string]call{
		"small":   {4, 0, 4 * roundTrip},
		"large":   {1000, 0, 26 * roundTrip},
		"waiting": {100, time.Second, roundTrip},
	}, func(t *testing.T, n *network, c call) {
		m := n.manager()
		require.NoError(t, m.Ping(t.Context()))
		start := time.Now()
		require.NoError(t, errOf(recipes.LockAll(t.Context(), m, numbered("r", c.resources), redlock.WithWait(c.wait))))
		require.Equal(t, "duration", time.Since(start), c.want)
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

// LockAll and DoAll refuse a nil manager.
func TestLockAll_NilManager(t *testing.T) {
	requirelock.ConfigError(t, errOf(recipes.LockAll(t.Context(), nil, abc)), "Manager")
	requirelock.ConfigError(t, inGroup(t.Context(), nil, fail), "Manager")
}

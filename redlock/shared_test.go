package redlock_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

var asReader = redlock.WithShared()

func requireNoKeys(r *rig.Rig) {
	r.T.Helper()
	for _, n := range r.Nodes {
		if keys := n.Keys(); len(keys) > 0 {
			r.T.Fatalf("keys = %q, want none", keys)
		}
	}
}

// Readers share a resource, exclude a writer until the last has released, and leave no key.
func TestShared_Exclusion(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		other := r.NewManager(redlock.Config{})
		readers := []*redlock.Lock{r.MustLock(r.Manager, "a", asReader), r.MustLock(other, "a", asReader)}
		for _, reader := range readers {
			requirelock.Taken(t, other, "a")
			requirelock.Held(t, reader)
			r.MustUnlock(reader)
		}
		requireNoKeys(r)
		r.MustLock(other, "a")
		_, err := r.TryLock(t.Context(), "a", asReader)
		require.ErrorIs(t, err, redlock.ErrTaken)
	})
}

// The readers of one manager extend and release only their own entries, and Close releases the rest.
func TestShared_OneManager(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		var all []*redlock.Lock
		for range 6 {
			all = append(all, r.MustLock(r.Manager, "a", asReader))
		}
		require.Equal(t, "len(Held)", len(r.Held()), 6)
		r.MustExtend(all[0], time.Hour)
		r.MustUnlock(all[1])
		for i, want := range []time.Duration{time.Hour, 0, 10 * time.Second} {
			left, _ := rig.ReaderTTL(r.Nodes[0], "a", all[i].Token())
			require.Between(t, fmt.Sprint("TTL of reader ", i), left, want, want+time.Millisecond)
		}
		requirelock.Held(t, all[2])
		require.NoError(t, r.Close(t.Context()))
		requireNoKeys(r)
	})
}

// The renewals of others do not keep a crashed reader alive.
func TestShared_CrashedReader(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.MustLock(r.Manager, "a", asReader).Detach())
		live := r.MustLock(r.Manager, "a", asReader, redlock.WithAutoRenew())
		faketime.Advance(time.Minute)
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "Reading", state.Reading, 1)
		require.Equal(t, "entries", r.Nodes[0].Do("ZCARD", rig.ReadersKey(r.Nodes[0], "a")), ":1\r\n")
		r.MustUnlock(live)
		requireNoKeys(r)
	})
}

// A short TTL cuts neither another reader's long one nor the reader's own. The keys end with the last that remains.
func TestShared_DifferentTTLs(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		long := r.MustLock(r.Manager, "a", asReader, redlock.WithTTL(time.Hour))
		short := r.MustLock(r.Manager, "a", asReader, redlock.WithTTL(time.Second))
		r.MustExtend(short, 2*time.Second)
		require.NoError(t, long.Extend(t.Context(), time.Second))
		faketime.Advance(time.Minute)
		requirelock.Taken(t, r.Manager, "a")
		requirelock.Held(t, long)
		r.MustLock(r.Manager, "a", asReader, redlock.WithTTL(time.Second))
		r.MustUnlock(long)
		requirelock.Taken(t, r.Manager, "a")
		faketime.Advance(time.Second + 2*time.Millisecond)
		requireNoKeys(r)
	})
}

// A reader that has lost either key is not revived, even by the marker of a later reader.
func TestShared_Lost(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*rig.Rig){
		"ForceUnlock": func(r *rig.Rig) {
			require.NoError(r.T, r.NewManager(redlock.Config{}).ForceUnlock(r.T.Context(), "a"))
			requireNoKeys(r)
		},
		"marker": func(r *rig.Rig) { rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("DEL", "a") }) },
		"readers": func(r *rig.Rig) {
			rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("DEL", rig.ReadersKey(n, "a")) })
			r.MustUnlock(r.MustLock(r.Manager, "a", asReader))
		},
	}, func(t *testing.T, r *rig.Rig, remove func(*rig.Rig)) {
		m := r.NewManager(redlock.Config{})
		during, after := r.MustLock(m, "a", asReader), r.MustLock(m, "a", asReader)
		remove(r)
		writer := r.MustLock(r.Manager, "a")
		faketime.Advance(time.Second)
		_, err := during.IsHeld(t.Context())
		require.ErrorIs(t, err, redlock.ErrLost)
		requirelock.Held(t, writer)
		r.MustUnlock(writer)
		next := r.MustLock(r.Manager, "a", asReader)
		require.ErrorIs(t, after.Extend(t.Context(), 0), redlock.ErrLost)
		requirelock.Held(t, next)
	})
}

// Whoever creates the marker deletes the readers of the previous one.
func TestShared_NewMarker(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		old := r.MustLock(r.NewManager(redlock.Config{}), "a", asReader)
		rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("DEL", "a") })
		r.MustUnlock(r.MustLock(r.Manager, "a"))
		r.MustLock(r.Manager, "a", asReader)
		require.ErrorIs(t, old.Extend(t.Context(), 0), redlock.ErrLost)
	})
}

// A reader whose entry has expired on the nodes is lost, although others keep the marker.
func TestShared_EntryExpired(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a", asReader, redlock.WithTTL(time.Hour))
		short := r.MustLock(r.Manager, "a", asReader)
		r.Net.AdvanceClocks(time.Minute)
		require.ErrorIs(t, short.Extend(t.Context(), 0), redlock.ErrLost)
	})
}

// ForceUnlock ends the manager's own readers at once.
func TestShared_ForceUnlock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		all := []*redlock.Lock{r.MustLock(r.Manager, "a", asReader), r.MustLock(r.Manager, "a", asReader)}
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		rig.Each(all, func(l *redlock.Lock) { require.ErrorIs(t, l.Err(), redlock.ErrLost) })
		requireNoKeys(r)
	})
}

// A renewed reader is repaired, also while a writer waits, and so survives a rolling restart.
func TestShared_Repair(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		reader := r.MustLock(r.Manager, "a", asReader, redlock.WithAutoRenew())
		writer := enqueue(r, 1)[0]
		for _, n := range r.Nodes {
			n.StartEmpty()
			faketime.Advance(10 * time.Second)
		}
		requirelock.Held(t, reader)
		r.RequireKeys("a", 3)
		handOver(r, reader, writer, rig.RTT)
	})
}

// Readers that keep trying in vain do not keep a writer from being repaired.
func TestShared_WriterRepair(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(20 * time.Millisecond)
		writer := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		other := r.NewManager(redlock.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		for i := range 12 {
			readers.Go(func() {
				for ctx.Err() == nil {
					faketime.Sleep(time.Duration(i+1) * time.Millisecond)
					_, _ = other.TryLock(ctx, "a", asReader)
				}
			})
		}
		faketime.Advance(100 * time.Millisecond)
		r.Nodes[2].FlushAll()
		faketime.Advance(5 * time.Second)
		require.Equal(t, "value on the flushed node", r.Nodes[2].Get("a"), writer.Token())
	})
}

// A forced release that also finds a marker does not end the readers that it lets in.
func TestShared_ForceUnlockWriter(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{time.Millisecond, 3 * time.Millisecond, 20 * time.Millisecond} {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.SetRoundTrip(rig.RTT)
			r.Connect()
			r.Nodes[2].Set("a", rig.ReadersMarker, time.Minute)
			r.MustLock(r.NewManager(redlock.Config{}), "a")
			r.Nodes[2].SetDelay(delay, delay)
			reader, writer := enqueue(r, 1, asReader)[0], enqueue(r, 1)[0]
			require.NoError(t, r.ForceUnlock(t.Context(), "a"))
			faketime.Advance(100 * time.Millisecond)
			require.Equal(t, "turns of the reader", len(reader.won), 1)
			require.Equal(t, "turns of the writer", len(writer.won), 0)
		})
	}
}

// A reader needs a majority, and one that misses it leaves no key.
func TestShared_Minority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(-1, -1)
		_, err := r.TryLock(t.Context(), "a", asReader)
		require.ErrorIs(t, err, redlock.ErrTaken)
		faketime.Advance(rig.RTT)
		r.RequireExecuted("a", 3)
		require.Equal(t, "keys on the free node", len(r.Nodes[2].Keys()), 0)
	})
}

// The restart guard keeps a reader from counting on a node that has restarted.
func TestShared_Guard(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{RestartGuard: 10 * time.Second}, func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		r.MustExtend(r.MustLock(r.Manager, "b", asReader, redlock.WithTTL(time.Second)), 10*time.Second)
		r.MustLock(r.Manager, "a")
		r.Nodes[0].FlushAll()
		_, err := r.TryLock(t.Context(), "a", asReader)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		r.RequireKeys("a", 0)
	})
}

// Readers and writers are served in order. Consecutive readers enter together, and a new one waits for the writer.
func TestShared_Order(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 5, rarePolling, holders, func(t *testing.T, r *rig.Rig, hold acquirer) {
		r.SetRoundTrip(rig.RTT)
		held := hold(r)
		first, writer, last := enqueue(r, 10, asReader), enqueue(r, 1)[0], enqueue(r, 3, asReader)
		enter := func(held *redlock.Lock, readers []queued) (all []*redlock.Lock) {
			start := time.Now()
			go func() { _ = held.Unlock(context.Background()) }()
			for _, reader := range readers {
				all = append(all, requireTurn(r, reader, 5*rig.RTT-time.Since(start)))
			}
			return all
		}
		readers := enter(held, first)
		_, err := r.TryLock(t.Context(), "a", asReader)
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.ErrorContains(t, err, "a writer is waiting")
		rig.Each(readers[1:], r.MustUnlock)
		require.Equal(t, "early turns", len(writer.won)+len(last[0].won), 0)
		enter(handOver(r, readers[0], writer, 3*rig.RTT), last)
	})
}

// The many readers of one manager enter together, ahead of a later writer.
func TestShared_ManyCallers(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.NewManager(redlock.Config{}), "a")
		var all []<-chan *redlock.Lock
		for range 200 {
			all = append(all, r.LockAsync(r.Manager, "a", asReader))
		}
		settleWaiters()
		enqueue(r, 1)
		start := time.Now()
		r.MustUnlock(held)
		rig.Each(all, func(won <-chan *redlock.Lock) { require.Receive(t, "a reader's lock", won) })
		require.Between(t, "elapsed time", time.Since(start), 0, 5*rig.RTT)
	})
}

// Readers that a writer beats after their invitation enter together after it.
func TestShared_InvitedTwice(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.NewManager(redlock.Config{}), "a")
		first := r.LockAsync(r.Manager, "a", asReader)
		settleWaiters()
		distant := r.NewProcess(redlock.Config{})
		distant.SetDistance(2 * rig.RTT)
		var all []<-chan *redlock.Lock
		for range 100 {
			all = append(all, r.LockAsync(distant.Manager, "a", asReader))
		}
		settleWaiters()
		r.MustUnlock(held)
		r.MustUnlock(require.Receive(t, "the first reader's lock", first))
		writer := r.MustLock(r.Manager, "a")
		faketime.Advance(20 * rig.RTT)
		start := time.Now()
		r.MustUnlock(writer)
		rig.Each(all, func(won <-chan *redlock.Lock) { require.Receive(t, "a reader's lock", won) })
		require.Between(t, "elapsed time", time.Since(start), 0, 20*rig.RTT)
	})
}

// The readers behind a writer enter when it gives up or fails.
func TestShared_WriterGone(t *testing.T) {
	t.Parallel()
	type fate = func(queued) (limit time.Duration)
	rig.ForEachCase(t, 3, rarePolling, map[string]fate{
		"canceled": func(q queued) time.Duration { q.cancel(); return 5 * rig.RTT },
		"killed":   func(q queued) time.Duration { q.Kill(); return rig.MaxStall },
		"frozen":   func(q queued) time.Duration { q.Freeze(); return rig.MaxStall },
	}, func(_ *testing.T, r *rig.Rig, end fate) {
		r.SetRoundTrip(rig.RTT)
		r.MustLock(r.Manager, "a", asReader)
		writer, readers := enqueue(r, 1)[0], enqueue(r, 3, asReader)
		deadline := time.Now().Add(end(writer))
		rig.Each(readers, func(reader queued) { requireTurn(r, reader, time.Until(deadline)) })
		r.MustLock(r.Manager, "a", asReader)
	})
}

// On a cluster, the release of the last reader wakes a waiting writer.
func TestShared_ClusterWakesWriter(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		reader := c.MustLock(c.NewManager(), rig.SlotTag, asReader)
		writer := c.NewManager()
		served := make(chan error, 1)
		go func() { served <- writer.Do(t.Context(), rig.SlotTag, rig.NoWork) }()
		faketime.Advance(5 * time.Second)
		require.Equal(t, "writers served beside the reader", len(served), 0)

		require.NoError(t, reader.Unlock(t.Context()))
		released := time.Now()
		require.NoError(t, require.Receive(t, "the writer", served))
		require.Between(t, "the time of the handoff", time.Since(released), 0, 10*rig.RTT)
	})
}

// Overlapping readers do not starve a writer, nor writers the readers, and they never hold together.
func TestShared_NoStarvation(t *testing.T) {
	t.Parallel()
	const hold = 20 * time.Millisecond
	type crowd struct{ managers, readers, writers int }
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]crowd{
		"readers": {9, 8, 1}, "writers": {5, 1, 4}, "readers of one manager": {1, 8, 1}, "writers of one manager": {1, 1, 4},
	}, func(t *testing.T, r *rig.Rig, c crowd) {
		r.SetRoundTrip(rig.RTT / 2)
		for range c.managers - 1 {
			r.NewManager(redlock.Config{})
		}
		ctx := rig.WithTimeout(t, 2*time.Second)
		var reading, writing, longest atomic.Int64
		var loops sync.WaitGroup
		for i := range c.readers + c.writers {
			own, opts := &writing, []redlock.LockOption(nil)
			if i < c.readers {
				own, opts = &reading, append(opts, asReader)
			}
			loops.Go(func() {
				for faketime.Sleep(time.Duration(i) * hold / 8); ctx.Err() == nil; {
					start := time.Now()
					lock, err := r.Managers[i%c.managers].Lock(ctx, "a", opts...)
					longest.Store(max(longest.Load(), int64(time.Since(start))))
					if err != nil {
						return
					}
					own.Add(1)
					if writing.Load() > 1 || writing.Load() > 0 && reading.Load() > 0 {
						t.Error("a writer holds the lock together with someone else")
					}
					faketime.Sleep(hold)
					own.Add(-1)
					_ = lock.Unlock(t.Context())
				}
			})
		}
		loops.Wait()
		require.Between(t, "longest wait", time.Duration(longest.Load()), hold/2, time.Duration(2*c.writers+1)*hold)
	})
}

// Once the writer has left, readers no longer use the queue, however many keep arriving.
func TestShared_NoConvoy(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.NewManager(redlock.Config{}), "a")
		ctx := rig.WithTimeout(t, 600*time.Millisecond)
		c := &contest{r: r, hold: 5 * time.Millisecond}
		for range 20 {
			c.loop(ctx, r.Manager, asReader)
			faketime.Advance(rig.RTT / 3)
		}
		r.MustUnlock(held)
		faketime.Advance(300 * time.Millisecond)
		requests, turns := r.CommandCount(), c.turns.Load()
		c.loops.Wait()
		require.Between(t, "requests per turn", float64(r.CommandCount()-requests)/float64(c.turns.Load()-turns), 1.9, 2.1)
	})
}

// IsLocked, Inspect and List report the readers, and no token.
func TestShared_Inspect(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		want := []string{"first", "second"}
		for i, owner := range want {
			ttl := redlock.WithTTL(time.Duration(i+1) * time.Minute)
			r.MustLock(r.NewManager(redlock.Config{Owner: owner}), "a", asReader, ttl)
		}
		locked, err := r.IsLocked(t.Context(), "a")
		require.NoError(t, err)
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		if !locked || !state.Locked || !state.Shared || state.Token != "" || state.Reading != 2 ||
			!slices.Equal(state.Readers, want) || !state.Nodes[0].Shared || state.Nodes[0].Token != "" {
			t.Errorf("IsLocked = %t and Inspect = %+v, want the readers %q", locked, state, want)
		}
		require.Between(t, "Remaining", state.Remaining, 2*time.Minute, 2*time.Minute+time.Millisecond)
		listing, err := r.List(t.Context(), "")
		require.NoError(t, err)
		if len(listing.Locks) != 1 || !listing.Locks[0].Shared || !slices.Equal(listing.Locks[0].Readers, want) {
			t.Errorf("List = %+v, want one lock with the readers %q", listing, want)
		}
	})
}

// A reader is reported to the hooks like any lock.
func TestShared_Hooks(t *testing.T) {
	t.Parallel()
	var events chan string
	hook := func(name string) func(redlock.LockEvent) { return func(redlock.LockEvent) { events <- name } }
	hooks := redlock.Hooks{Acquired: hook("acquired"), Renewed: hook("renewed"), Released: hook("released")}
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		events = make(chan string, 10)
		require.NoError(t, r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error {
			require.Equal(t, "event", <-events, "acquired")
			require.Equal(t, "event", <-events, "renewed")
			return nil
		}, asReader))
		require.Equal(t, "event", <-events, "released")
	}, redlock.WithHooks(hooks))
}

// Acquiring a resource under its holder's context fails at once, in either mode.
func TestShared_Nested(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		read := []redlock.LockOption{asReader}
		for _, modes := range [][2][]redlock.LockOption{{read, read}, {read, nil}, {nil, read}} {
			require.NoError(t, r.Do(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
				_, err := r.TryLock(ctx, "a", modes[1]...)
				require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
				require.ErrorIs(t, r.Do(ctx, "a", rig.NoWork, modes[1]...), redlock.ErrAlreadyHeld)
				return nil
			}, modes[0]...))
		}
	})
}

// What has no meaning for a reader is refused.
func TestShared_Invalid(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		invalid := []redlock.LockOption{redlock.WithFence(), redlock.WithPermits(2), rig.JobToken, redlock.WithNoExpiry()}
		for _, opt := range invalid {
			requirelock.ConfigError(t, r.Do(t.Context(), "a", rig.NoWork, opt, asReader), "WithShared")
		}
		reader := r.MustLock(r.Manager, "a", asReader)
		require.NoError(t, reader.Detach())
		_, err := r.Resume(t.Context(), "a", reader.Token(), asReader)
		requirelock.ConfigError(t, err, "WithShared")
		_, err = r.Resume(t.Context(), "a", reader.Token())
		requirelock.ConfigError(t, err, "token")
		require.ErrorIs(t, err, redlock.ErrNotHeld)
		_, err = r.TryLock(t.Context(), "a", redlock.WithToken(rig.ReadersMarker))
		requirelock.ConfigError(t, err, "token")
	})
}

package redlock_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// loopDo makes callers repeat 20ms of work under "a" until the test ends, and counts their turns.
func loopDo(r *rig.Rig, callers int) *atomic.Int64 {
	turns := new(atomic.Int64)
	var loops sync.WaitGroup
	r.T.Cleanup(loops.Wait)
	for range callers {
		loops.Go(func() {
			for r.T.Context().Err() == nil {
				ran := false
				err := r.Do(r.T.Context(), "a", func(context.Context, *redlock.Lock) error {
					ran = true
					turns.Add(1)
					faketime.Sleep(20 * time.Millisecond)
					return nil
				})
				if !ran && r.T.Context().Err() == nil {
					r.T.Errorf("Do = %v without calling its function", err)
					return
				}
			}
		})
	}
	return turns
}

// Do calls its function with the lock held, passes on its error or panic, and releases the lock
// however the function ends.
func TestDo_Releases(t *testing.T) {
	t.Parallel()
	type outcome struct {
		returned bool
		err      error
		panicked any
	}
	type testCase struct {
		fn   func(context.Context, *redlock.Lock) error
		want outcome
	}
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]testCase{
		"returns": {rig.NoWork, outcome{returned: true}},
		"fails": {
			func(context.Context, *redlock.Lock) error { return rig.ErrWork },
			outcome{returned: true, err: rig.ErrWork},
		},
		"unlocks": {
			func(ctx context.Context, lock *redlock.Lock) error { return lock.Unlock(ctx) },
			outcome{returned: true},
		},
		"outlives ctx": {
			func(context.Context, *redlock.Lock) error { faketime.Sleep(2 * time.Minute); return nil },
			outcome{returned: true},
		},
		"panics": {
			func(context.Context, *redlock.Lock) error { panic(rig.ErrWork) },
			outcome{panicked: rig.ErrWork},
		},
		"Goexit": {
			func(context.Context, *redlock.Lock) error { runtime.Goexit(); return nil },
			outcome{},
		},
	}, func(t *testing.T, r *rig.Rig, c testCase) {
		var got outcome
		callsWithLock := 0
		ctx := rig.WithTimeout(t, time.Minute)
		var caller sync.WaitGroup
		caller.Go(func() {
			defer func() { got.panicked = recover() }()
			got.err = r.Do(ctx, "a", func(ctx context.Context, lock *redlock.Lock) error {
				if held, _ := lock.IsHeld(ctx); held {
					callsWithLock++
				}
				return c.fn(ctx, lock)
			})
			got.returned = true
		})
		caller.Wait()
		synctest.Wait()
		require.Equal(t, "calls of the function with the lock held", callsWithLock, 1)
		require.Equal(t, "panic of Do", got.panicked, c.want.panicked)
		require.Equal(t, "error of Do", got.err, c.want.err)
		require.Equal(t, "Do returned", got.returned, c.want.returned)
		r.RequireKeys("a", 0)
	})
}

// Do renews the lock until its function returns, even after the context is done.
func TestDo_Renews(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig.Rig) {
		start := time.Now()
		require.NoError(t, r.Do(rig.WithTimeout(t, 10*time.Second), "a", func(ctx context.Context, lock *redlock.Lock) error {
			for range 60 {
				faketime.Advance(time.Second)
				require.NoError(t, lock.Err())
			}
			require.ErrorIs(t, ctx.Err(), context.DeadlineExceeded)
			return nil
		}))
		require.Equal(t, "duration of Do", time.Since(start), time.Minute)
	})
}

// ErrReleaseFailed distinguishes finished work from work that never ran.
func TestDo_ReleaseFailed(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		ran := r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error {
			rig.Each(r.Nodes, (*fakeredis.Node).Kill)
			return nil
		})
		neverRan := r.Do(t.Context(), "a", rig.NoWork)
		require.ErrorIs(t, ran, redlock.ErrNoQuorum, redlock.ErrReleaseFailed)
		require.ErrorIs(t, neverRan, redlock.ErrNoQuorum)
		require.NotErrorIs(t, neverRan, redlock.ErrReleaseFailed)
	})
}

// A process that loops does not starve one that is farther from the nodes.
func TestDo_Fairness(t *testing.T) {
	t.Parallel()
	for _, distance := range []time.Duration{3 * time.Millisecond, 30 * time.Millisecond} {
		for callers, maxTurns := range map[int]int64{1: 8, 3: 14} {
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				host := r.Net.NewHost()
				var cfg redlock.Config
				for i, n := range r.Nodes {
					host.Path(n).SetDelay(distance/2, distance/2)
					cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: fmt.Sprintf("10.0.0.%d", i+1), Dialer: host.DialContext})
				}
				far := r.NewManager(cfg)
				require.NoError(t, far.Ping(t.Context()))
				turns := loopDo(r, callers)
				for range 5 {
					// An attempt that arrives at the very instant of a release can split the vote, which costs a retry.
					faketime.Advance(110*time.Millisecond + time.Microsecond)
					before := turns.Load()
					require.NoError(t, far.Do(rig.WithTimeout(t, 5*time.Second), "a", rig.NoWork))
					what := fmt.Sprintf("turns waited %v away from %d callers", distance, callers)
					require.Between(t, what, turns.Load()-before, 0, maxTurns)
					rig.RequireAtLeast(t, "turns of the looping process", turns.Load(), 1)
				}
			})
		}
	}
}

// A subscriber that never acquires the lock costs a looping process little.
func TestDo_PassiveSubscriber(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		monitor := r.NewClient(redis.Options{}).Subscribe(t.Context(), "redlock:released:0:a")
		defer monitor.Close()
		turns := loopDo(r, 1)
		faketime.Advance(10 * time.Second)
		require.Between(t, "turns", turns.Load(), 400, 501)
	})
}

// Do returns at its deadline.
func TestDo_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		return r.Do(ctx, "b", rig.NoWork)
	})
}

// Do does not call its function without the lock.
func TestDo_Taken(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(-1, -1, -1)
		err := r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error {
			t.Error("Do called its function although another process holds the lock")
			return nil
		}, redlock.WithWait(time.Second))
		require.ErrorIs(t, err, redlock.ErrTaken)
	})
}

// The loss of the lock cancels the function's context. Do then reports the loss, not the cancellation.
func TestDo_LockLost(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		err := r.Do(rig.WithTimeout(t, time.Minute), "a", func(ctx context.Context, _ *redlock.Lock) error {
			r.SetKeys(-1, -1, -1)
			<-ctx.Done()
			require.ErrorIs(t, context.Cause(ctx), redlock.ErrLost)
			return ctx.Err()
		})
		require.ErrorIs(t, err, redlock.ErrLost)
		require.NotErrorIs(t, err, context.Canceled)
	})
}

// With WithIgnoreReleaseError, Do returns only the error of its function.
func TestDo_IgnoreReleaseError(t *testing.T) {
	t.Parallel()
	cases := map[string]error{"succeeds": nil, "fails": rig.ErrWork}
	rig.ForEachCase(t, 3, redlock.Config{}, cases, func(t *testing.T, r *rig.Rig, want error) {
		loseLock := func(context.Context, *redlock.Lock) error {
			faketime.Advance(rig.RTT) // until every node has the key
			rig.Each(r.Nodes, (*fakeredis.Node).FlushAll)
			return want
		}
		require.ErrorIs(t, r.Do(t.Context(), "a", loseLock), redlock.ErrLost, redlock.ErrReleaseFailed)
		require.Equal(t, "error of Do", r.Do(t.Context(), "b", loseLock, redlock.WithIgnoreReleaseError()), want)
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// ErrReleaseFailed tells finished work from work that never ran.
func TestDo_ReleaseFailed(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		ran := r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error {
			each(r.nodes, (*fakeredis.Node).Kill)
			return nil
		})
		neverRan := r.Do(t.Context(), "a", noWork)
		require.ErrorIs(t, ran, redlock.ErrNoQuorum, redlock.ErrReleaseFailed)
		require.ErrorIs(t, neverRan, redlock.ErrNoQuorum)
		require.NotErrorIs(t, neverRan, redlock.ErrReleaseFailed)
	})
}

// A nested Do fails at once if its context ends with the lock, and otherwise waits.
func TestDo_Nested(t *testing.T) {
	type key struct{}
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		derive := func(ctx context.Context) context.Context {
			ctx, cancel := context.WithTimeout(context.WithValue(ctx, key{}, 1), time.Hour)
			t.Cleanup(cancel)
			return ctx
		}
		var later sync.WaitGroup
		require.NoError(t, r.Do(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
			for _, inner := range []context.Context{ctx, derive(ctx), r.mustLock(r.Manager, "b").Context(derive(ctx))} {
				require.ErrorIs(t, r.Do(inner, "a", noWork), redlock.ErrAlreadyHeld)
			}
			for _, detached := range []context.Context{context.WithoutCancel(ctx), derive(context.WithoutCancel(ctx))} {
				later.Go(func() {
					if err := r.Do(detached, "a", noWork); err != nil {
						t.Errorf("Do with a detached context = %v, want nil", err)
					}
				})
			}
			advance(time.Second)
			return r.Do(ctx, "c", noWork)
		}))
		later.Wait()
	})
}

// WithWait outlasts an outage, does not limit the function, and does not hold up callers without it.
func TestWithWait_Outage(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		each(r.nodes, (*fakeredis.Node).Kill)
		time.AfterFunc(8*time.Second, func() { each(r.nodes, (*fakeredis.Node).Start) })
		var queued sync.WaitGroup
		queued.Go(func() {
			sleep(time.Millisecond)
			if _, err := r.Lock(t.Context(), "a"); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("Lock without WithWait = %v, want ErrNoQuorum", err)
			}
		})
		require.NoError(t, r.Do(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
			sleep(20 * time.Second)
			return ctx.Err()
		}, redlock.WithWait(11*time.Second)))
		queued.Wait()
	})
}

// When WithWait runs out, the error is the outcome and no context's.
func TestWithWait_Exhausted(t *testing.T) {
	type row struct {
		prepare func(*rig)
		want    error
	}
	forEachCase(t, 3, redlock.Config{}, map[string]row{
		"held elsewhere": {func(r *rig) { r.mustLock(r.newManager(redlock.Config{}), "a") }, redlock.ErrTaken},
		"held here":      {func(r *rig) { r.mustLock(r.Manager, "a") }, redlock.ErrTaken},
		"killed":         {func(r *rig) { each(r.nodes, (*fakeredis.Node).Kill) }, redlock.ErrNoQuorum},
		"paused":         {func(r *rig) { each(r.nodes, (*fakeredis.Node).Pause) }, redlock.ErrNoQuorum},
	}, func(t *testing.T, r *rig, row row) {
		row.prepare(r)
		var callers sync.WaitGroup
		for _, wait := range []time.Duration{5 * time.Second, time.Second} {
			callers.Go(func() {
				start := time.Now()
				_, err := r.Lock(t.Context(), "a", redlock.WithWait(wait))
				if !errors.Is(err, row.want) || errors.Is(err, context.DeadlineExceeded) || time.Since(start) != wait {
					t.Errorf("got %v after %v, want %v after %v", err, time.Since(start), row.want, wait)
				}
			})
			advance(time.Millisecond)
		}
		callers.Wait()
		_, err := r.Lock(t.Context(), "a", redlock.WithWait(0))
		require.ErrorIs(t, err, row.want)
	})
}

// loopDo makes callers repeat 20ms of work under "a" until the test ends, and counts their turns.
func loopDo(r *rig, callers int) *atomic.Int64 {
	turns := new(atomic.Int64)
	var loops sync.WaitGroup
	r.t.Cleanup(loops.Wait)
	for range callers {
		loops.Go(func() {
			for r.t.Context().Err() == nil {
				_ = r.Do(r.t.Context(), "a", func(context.Context, *redlock.Lock) error {
					turns.Add(1)
					sleep(20 * time.Millisecond)
					return nil
				})
			}
		})
	}
	return turns
}

// A process that loops does not starve one that is farther from the nodes.
func TestDo_Fairness(t *testing.T) {
	for _, distance := range []time.Duration{3 * time.Millisecond, 30 * time.Millisecond} {
		for callers, maxTurns := range map[int]int64{1: 8, 3: 14} {
			bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
				host := r.net.NewHost()
				var cfg redlock.Config
				for i, n := range r.nodes {
					host.Path(n).SetDelay(distance/2, distance/2)
					cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: fmt.Sprintf("10.0.0.%d", i+1), Dialer: host.DialContext})
				}
				far := r.newManager(cfg)
				require.NoError(t, far.Ping(t.Context()))
				turns := loopDo(r, callers)
				for range 5 {
					advance(110 * time.Millisecond)
					before := turns.Load()
					require.NoError(t, far.Do(withTimeout(t, 5*time.Second), "a", noWork))
					require.Between(t, fmt.Sprintf("turns waited %v away from %d callers", distance, callers), turns.Load()-before, 0, maxTurns)
					requireAtLeast(t, "turns of the looping process", turns.Load(), 1)
				}
			})
		}
	}
}

// A subscriber that never acquires the lock costs a looping process little.
func TestDo_PassiveSubscriber(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		monitor := r.newClient(redis.Options{}).Subscribe(t.Context(), "redlock:released:0:a")
		defer monitor.Close()
		turns := loopDo(r, 1)
		advance(10 * time.Second)
		require.Between(t, "turns", turns.Load(), 400, 501)
	})
}

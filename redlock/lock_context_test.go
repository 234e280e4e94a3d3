package redlock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// The context of a lock has the values of its parent, and is canceled with either of them.
func TestLease_Context(t *testing.T) {
	t.Parallel()
	type key struct{}
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		parent, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, 17))
		withParent, withLock := lock.Context(parent), lock.Context(t.Context())
		require.Equal(t, "Value", withParent.Value(key{}), 17)

		cancel()
		require.ErrorIs(t, withParent.Err(), context.Canceled)
		require.NoError(t, errors.Join(lock.Err(), withLock.Err()))

		r.mustUnlock(lock)
		require.ErrorIs(t, context.Cause(withLock), redlock.ErrReleased)
	})
}

// A nested Do fails at once if its context ends with the lock, and otherwise waits.
func TestDo_Nested(t *testing.T) {
	t.Parallel()
	type key struct{}
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		derive := func(ctx context.Context) context.Context {
			ctx, cancel := context.WithTimeout(context.WithValue(ctx, key{}, 1), time.Hour)
			t.Cleanup(cancel)
			return ctx
		}
		var later sync.WaitGroup
		var waited atomic.Int32
		count := func(context.Context, *redlock.Lock) error { waited.Add(1); return nil }
		require.NoError(t, r.Do(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
			for _, inner := range []context.Context{ctx, derive(ctx), r.mustLock(r.Manager, "b").Context(derive(ctx))} {
				require.ErrorIs(t, r.Do(inner, "a", noWork, redlock.WithWait(time.Second)), redlock.ErrAlreadyHeld)
			}
			wrapped := struct{ context.Context }{derive(ctx)} // the documented limit
			require.NotErrorIs(t, r.Do(wrapped, "a", noWork, redlock.WithWait(time.Second)), redlock.ErrAlreadyHeld)
			for _, detached := range []context.Context{context.WithoutCancel(ctx), derive(context.WithoutCancel(ctx))} {
				later.Go(func() {
					if err := r.Do(detached, "a", count); err != nil {
						t.Errorf("Do with a detached context = %v, want nil", err)
					}
				})
			}
			faketime.Advance(time.Second)
			require.Equal(t, "calls that ran inside the outer Do", waited.Load(), 0)
			return r.Do(ctx, "c", noWork)
		}))
		later.Wait()
		require.Equal(t, "calls that waited for the outer Do", waited.Load(), 2)
	})
}

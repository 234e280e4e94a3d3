package redlock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// The context of a lock has the values of its parent, and is canceled with either of them.
func TestLease_Context(t *testing.T) {
	t.Parallel()
	type key struct{}
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		parent, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, 17))
		withParent, withLock := lock.Context(parent), lock.Context(t.Context())
		require.Equal(t, "Value", withParent.Value(key{}), 17)

		cancel()
		require.ErrorIs(t, withParent.Err(), context.Canceled)
		require.NoError(t, errors.Join(lock.Err(), withLock.Err()))

		r.MustUnlock(lock)
		require.ErrorIs(t, context.Cause(withLock), redlock.ErrReleased)
	})
}

// A nested Do fails at once if its context ends with the lock, and otherwise waits.
func TestDo_Nested(t *testing.T) {
	t.Parallel()
	type key struct{}
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		derive := func(ctx context.Context) context.Context {
			ctx, cancel := context.WithTimeout(context.WithValue(ctx, key{}, 1), time.Hour)
			t.Cleanup(cancel)
			return ctx
		}
		var later sync.WaitGroup
		var waited atomic.Int32
		count := func(context.Context, *redlock.Lock) error { waited.Add(1); return nil }
		require.NoError(t, r.Do(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
			for _, inner := range []context.Context{ctx, derive(ctx), r.MustLock(r.Manager, "b").Context(derive(ctx))} {
				require.ErrorIs(t, r.Do(inner, "a", rig.NoWork, redlock.WithWait(time.Second)), redlock.ErrAlreadyHeld)
			}
			wrapped := struct{ context.Context }{derive(ctx)} // the documented limit
			require.NotErrorIs(t, r.Do(wrapped, "a", rig.NoWork, redlock.WithWait(time.Second)), redlock.ErrAlreadyHeld)
			for _, detached := range []context.Context{context.WithoutCancel(ctx), derive(context.WithoutCancel(ctx))} {
				later.Go(func() {
					if err := r.Do(detached, "a", count); err != nil {
						t.Errorf("Do with a detached context = %v, want nil", err)
					}
				})
			}
			faketime.Advance(time.Second)
			require.Equal(t, "calls that ran inside the outer Do", waited.Load(), 0)
			return r.Do(ctx, "c", rig.NoWork)
		}))
		later.Wait()
		require.Equal(t, "calls that waited for the outer Do", waited.Load(), 2)
	})
}

// A command under the context of an expired lock is not executed.
func TestContext_NoWriteAfterExpiry(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		client := r.NewClient(redis.Options{})
		lock := r.MustLock(r.Manager, "a", redlock.WithTTL(200*time.Millisecond))
		require.NoError(t, client.Incr(lock.Context(t.Context()), "balance").Err())
		faketime.Sleep(500 * time.Millisecond)
		for range 200 {
			client.Incr(lock.Context(t.Context()), "balance")
		}
		require.Equal(t, "balance", client.Get(t.Context(), "balance").Val(), "1")
	})
}

// An error omits only the cancellation that the end of its own lock has caused.
func TestContext_OtherErrors(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock, other := r.MustLock(r.Manager, "a"), r.MustLock(r.Manager, "b")
		ctx, shutDown := lock.Context(t.Context()), lock.Context(rig.CanceledContext(t))
		r.MustUnlock(lock)
		require.ErrorIs(t, lock.Extend(shutDown, 0), redlock.ErrReleased, context.Canceled)
		require.ErrorIs(t, r.Do(ctx, "c", rig.NoWork), context.Canceled)
		require.ErrorIs(t, other.Extend(ctx, 0), context.Canceled)
		r.MustUnlock(other)
		require.ErrorIs(t, other.Extend(ctx, 0), redlock.ErrReleased, context.Canceled)
	})
}

// A checkingContext uses its lock whenever it is asked whether it is done.
type checkingContext struct {
	context.Context
	lock *redlock.Lock
}

func (c checkingContext) Done() <-chan struct{} {
	c.lock.Valid()
	return c.Context.Done()
}

// A parent that uses the lock does not deadlock its end.
func TestContext_ParentUsesLock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		ctx := lock.Context(checkingContext{t.Context(), lock})
		r.MustUnlock(lock)
		require.ErrorIs(t, context.Cause(ctx), redlock.ErrReleased)
	})
}

// A blockingContext blocks in Value once it is armed, until unblock is closed.
type blockingContext struct {
	context.Context
	armed, blocked atomic.Bool
	unblock        chan struct{}
}

func (c *blockingContext) Value(key any) any {
	if c.armed.Load() {
		c.blocked.Store(true)
		<-c.unblock
	}
	return c.Context.Value(key)
}

// A parent that blocks when its lock expires or is lost affects no other lock, and does not delay the lock's cleanup.
func TestContext_ParentBlocks(t *testing.T) {
	t.Parallel()
	type row struct {
		opts  []redlock.LockOption
		fault func(*fakeredis.Node)
		cause error
	}
	renewed, capped := redlock.WithAutoRenew(), redlock.WithMaxHold(time.Second)
	for name, row := range map[string]row{
		"expiry":      {nil, func(*fakeredis.Node) {}, redlock.ErrExpired},
		"WithMaxHold": {[]redlock.LockOption{renewed, capped}, func(*fakeredis.Node) {}, redlock.ErrExpired},
		"loss":        {[]redlock.LockOption{renewed}, func(n *fakeredis.Node) { n.Do("DEL", "a") }, redlock.ErrLost},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				parent := &blockingContext{Context: t.Context(), unblock: make(chan struct{})}
				defer close(parent.unblock)
				ctx := r.MustLock(r.Manager, "a", row.opts...).Context(parent)
				parent.armed.Store(true)
				row.fault(r.Nodes[0])
				expiring := r.MustLock(r.Manager, "b", redlock.WithTTL(20*time.Second)).Context(t.Context())
				working := r.MustLock(r.Manager, "c", renewed)

				faketime.Advance(30 * time.Second)
				require.Equal(t, "the parent has blocked", parent.blocked.Load(), true)
				require.ErrorIs(t, context.Cause(ctx), row.cause)
				require.ErrorIs(t, context.Cause(expiring), redlock.ErrExpired)
				requirelock.Held(t, working)
				require.NoError(t, r.Do(rig.WithTimeout(t, time.Second), "a", rig.NoWork))
			})
		})
	}
}

// Close releases all locks in time although a parent blocks, and reports that.
func TestContext_ParentBlocksClose(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		parent := &blockingContext{Context: t.Context(), unblock: make(chan struct{})}
		defer close(parent.unblock)
		r.MustLock(r.Manager, "a").Context(parent)
		r.MustLock(r.Manager, "b")
		parent.armed.Store(true)

		start := time.Now()
		closed := make(chan error, 1)
		go func() { closed <- r.Close(t.Context()) }()
		require.ErrorContains(t, require.Receive(t, "the result of Close", closed), "has not returned")
		require.Between(t, "duration of Close", time.Since(start), 0, 2*time.Second)
		r.RequireKeys("a", 0)
		r.RequireKeys("b", 0)
	})
}

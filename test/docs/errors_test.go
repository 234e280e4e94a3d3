package docs_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// requireWrapped requires that errors.Is finds each target in err, and that == finds none.
func requireWrapped(t *testing.T, err error, targets ...error) {
	t.Helper()
	require.ErrorIs(t, err, targets...)
	if slices.Contains(targets, err) {
		t.Fatalf("error = %v, want an error that wraps it", err)
	}
}

// A failed acquisition has the errors that the tables give for those of the peers.
func TestErrors_Acquire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, b := t.Context(), newBench(t)
		m, mutex := b.manager(), redsync.New(goredis.NewPool(b.client)).NewMutex(key)
		b.node.Set(key, "another holder", time.Hour)

		require.ErrorAs[*redsync.ErrTaken](t, mutex.TryLockContext(ctx))
		_, err := redislock.Obtain(ctx, b.client, key, time.Minute, nil)
		require.ErrorIs(t, err, redislock.ErrNotObtained)
		_, err = m.TryLock(ctx, key)
		requireWrapped(t, err, redlock.ErrTaken)

		briefly := func() context.Context {
			ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
			t.Cleanup(cancel)
			return ctx
		}
		require.ErrorIs(t, mutex.LockContext(briefly()), redsync.ErrFailed)
		_, err = m.Lock(briefly(), key)
		requireWrapped(t, err, redlock.ErrTaken, context.DeadlineExceeded)

		b.node.FailWith("*", "ERR broken")
		require.ErrorAs[*redsync.RedisError](t, mutex.TryLockContext(ctx))
		_, err = m.TryLock(ctx, key)
		requireWrapped(t, err, redlock.ErrNoQuorum)
		require.ErrorAs[*redlock.NodeError](t, err)
	})
}

// The peers report a lost lock with errors that also mean contention. This library reports ErrNotHeld.
func TestErrors_Lost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, b := t.Context(), newBench(t)
		m, mutex := b.manager(), redsync.New(goredis.NewPool(b.client)).NewMutex("redsync")
		theirs, err1 := redislock.Obtain(ctx, b.client, "redislock", time.Minute, nil)
		extended, err2 := m.TryLock(ctx, "extended")
		released, err3 := m.TryLock(ctx, "released")
		require.NoError(t, errors.Join(err1, err2, err3, mutex.LockContext(ctx)))
		b.node.FlushAll()

		_, err := mutex.ExtendContext(ctx)
		require.ErrorAs[*redsync.ErrTaken](t, err)
		require.ErrorIs(t, theirs.Refresh(ctx, time.Minute, nil), redislock.ErrNotObtained)
		requireWrapped(t, extended.Extend(ctx, 0), redlock.ErrNotHeld)

		_, err = mutex.UnlockContext(ctx)
		require.ErrorIs(t, err, redsync.ErrLockAlreadyExpired)
		b.node.Set("redsync", "another holder", time.Hour)
		_, err = mutex.UnlockContext(ctx)
		require.ErrorAs[*redsync.ErrTaken](t, err)
		require.ErrorIs(t, theirs.Release(ctx), redislock.ErrLockNotHeld)
		requireWrapped(t, released.Unlock(ctx), redlock.ErrNotHeld)
	})
}

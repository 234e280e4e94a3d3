package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// redsync returns a redsync mutex on the servers of q.
func (q *quorum) redsync(resource string, expiry time.Duration) *redsync.Mutex {
	var pools []redsyncredis.Pool
	for _, s := range q.servers {
		pools = append(pools, goredis.NewPool(s.Client))
	}
	// A twentieth of the expiry, its default, is little on a busy machine.
	return redsync.New(pools...).NewMutex(resource, redsync.WithExpiry(expiry), redsync.WithTimeoutFactor(0.5))
}

// redsync cannot acquire a lock that this library holds, so programs can migrate one at a time.
func TestRedsync_Excluded(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	lock := q.lock(t, q.manager(t, redlock.Config{}))
	mutex := q.redsync(lock.Resource(), time.Minute)
	if err := mutex.TryLockContext(t.Context()); !errors.As(err, new(*redsync.ErrTaken)) {
		t.Errorf("redsync returned %v, want ErrTaken", err)
	}
	q.wantEverywhere(t, lock.Resource(), lock.Token()) // it has cleaned up after itself, and only that
	require.NoError(t, lock.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
	require.NoError(t, mutex.TryLockContext(t.Context()))
	_, err := mutex.UnlockContext(t.Context())
	require.NoError(t, err)
}

// To redsync, readers look like a holder.
func TestRedsync_ExcludedByReaders(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m, resource := q.manager(t, redlock.Config{}), newResource(t)
	reader, mutex := acquire(t, m, resource, redlock.WithShared()), q.redsync(resource, time.Minute)
	q.wantEverywhere(t, resource, "\x1ereaders")
	if err := mutex.TryLockContext(t.Context()); !errors.As(err, new(*redsync.ErrTaken)) {
		t.Errorf("redsync returned %v, want ErrTaken", err)
	}
	require.NoError(t, reader.Unlock(t.Context()))
	q.wantFree(t, resource)
	require.NoError(t, mutex.TryLockContext(t.Context()))
	_, err := m.TryLock(t.Context(), resource, redlock.WithShared())
	require.ErrorIs(t, err, redlock.ErrTaken)
}

// This library cannot acquire a lock that redsync holds.
func TestRedsync_Excludes(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m, resource := q.manager(t, redlock.Config{}), newResource(t)
	mutex := q.redsync(resource, time.Minute)
	require.NoError(t, mutex.TryLockContext(t.Context()))
	_, err := m.TryLock(t.Context(), resource)
	require.ErrorIs(t, err, redlock.ErrTaken)
	q.wantEverywhere(t, resource, mutex.Value())
	if ok, err := mutex.UnlockContext(t.Context()); !ok {
		t.Errorf("redsync has lost its lock: %v", err)
	}
	lock, err := m.TryLock(t.Context(), resource)
	require.NoError(t, err)
	require.NoError(t, lock.Unlock(t.Context()))
}

// The holders of both libraries never overlap within their validity, even if some do not unlock.
func TestRedsync_Contention(t *testing.T) {
	t.Parallel()
	const ttl, turns = 250 * time.Millisecond, 10
	q := shared(t, 3)
	m, resource := q.manager(t, redlock.Config{TTL: ttl, NodeTimeout: ttl / 2}), newResource(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*require.Deadline)
	defer cancel()
	var holder atomic.Pointer[time.Time] // the end of its validity
	var total atomic.Int32
	stay := func(until time.Time, unlock func()) {
		total.Add(1)
		other := holder.Swap(&until)
		if now := time.Now(); other != nil && now.Before(*other) && now.Before(until) {
			t.Error("two holders are valid at once")
		}
		time.Sleep(rand.N(20 * time.Millisecond))
		holder.CompareAndSwap(&until, nil)
		if rand.IntN(4) > 0 {
			unlock()
		}
	}
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			for won := 0; won < turns && ctx.Err() == nil; {
				if lock, err := m.TryLock(t.Context(), resource); err == nil {
					stay(lock.Until(), func() { _ = lock.Unlock(context.Background()) })
					won++
				}
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
		all.Go(func() {
			for won := 0; won < turns && ctx.Err() == nil; {
				mutex := q.redsync(resource, ttl)
				if mutex.TryLockContext(t.Context()) == nil {
					stay(mutex.Until(), func() { _, _ = mutex.UnlockContext(context.Background()) })
					won++
				}
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
	}
	all.Wait()
	require.Equal(t, "turns", total.Load(), 6*turns)
}

// Waiters get turns beside redsync clients that loop on the lock.
func TestRedsync_WaitersServed(t *testing.T) {
	t.Parallel()
	const turns, hold = 5, 5 * time.Millisecond
	q := shared(t, 3)
	resource := newResource(t)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var theirs atomic.Int32
	var pollers sync.WaitGroup
	defer pollers.Wait()
	for range 3 {
		mutex := q.redsync(resource, 2*time.Second)
		pollers.Go(func() {
			for ctx.Err() == nil {
				if mutex.LockContext(ctx) == nil {
					theirs.Add(1)
					time.Sleep(hold)
					_, _ = mutex.Unlock()
				}
			}
		})
	}
	require.Eventually(t, func() error {
		if theirs.Load() == 0 {
			return errors.New("redsync has had no turn")
		}
		return nil
	})
	var waiters errgroup.Group
	for range 3 {
		m := q.manager(t, redlock.Config{})
		waiters.Go(func() (err error) {
			for i := 0; i < turns && err == nil; i++ {
				err = m.Do(ctx, resource, func(context.Context, *redlock.Lock) error {
					time.Sleep(hold)
					return nil
				})
			}
			return err
		})
	}
	err := waiters.Wait()
	stop()
	require.NoError(t, err)
}

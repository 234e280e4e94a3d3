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

// Callers of both libraries that loop on one lock all get turns.
func TestRedsync_NobodyStarves(t *testing.T) {
	t.Parallel()
	const turns, hold = 5, 5 * time.Millisecond
	q := shared(t, 3)
	resource := newResource(t)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var served atomic.Int32
	var all sync.WaitGroup
	loop := func(acquire func() (release func(), err error)) {
		for won := 0; ctx.Err() == nil; {
			if release, err := acquire(); err == nil {
				time.Sleep(hold)
				release()
				won++
				if won == turns && served.Add(1) == 6 {
					stop()
				}
			}
		}
	}
	for range 3 {
		m, mutex := q.manager(t, redlock.Config{}), q.redsync(resource, 2*time.Second)
		all.Go(func() {
			loop(func() (func(), error) {
				lock, err := m.Lock(ctx, resource)
				return func() { _ = lock.Unlock(ctx) }, err
			})
		})
		all.Go(func() {
			loop(func() (func(), error) { return func() { _, _ = mutex.Unlock() }, mutex.LockContext(ctx) })
		})
	}
	all.Wait()
	if n := served.Load(); n != 6 {
		t.Errorf("%d of 6 callers had %d turns", n, turns)
	}
}

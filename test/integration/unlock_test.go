package integration

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A lock is safe for concurrent use, and exactly one of several concurrent calls of Unlock releases
// it.
func TestUnlock_Concurrent(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	ctx, m := t.Context(), q.manager(t, redlock.Config{})
	for range 10 {
		lock := q.lock(t, m)
		var released atomic.Int32
		var all sync.WaitGroup
		for _, use := range []func() error{
			func() error { return lock.Extend(ctx, time.Hour) },
			func() error { return lock.ExtendBy(ctx, time.Minute) },
			func() error { _, err := lock.IsHeld(ctx); return err },
			func() error { _, _ = lock.Remaining(), lock.Until(); return lock.Err() },
		} {
			all.Go(func() {
				for range 5 {
					if err := use(); err != nil && !errors.Is(err, redlock.ErrReleased) {
						t.Error(err)
					}
				}
			})
		}
		for range 4 {
			all.Go(func() {
				if err := lock.Unlock(ctx); err == nil {
					released.Add(1)
				} else if !errors.Is(err, redlock.ErrReleased) {
					t.Errorf("Unlock = %v, want nil or ErrReleased", err)
				}
			})
		}
		all.Wait()
		require.Equal(t, "successful calls of Unlock", released.Load(), 1)
		q.wantFree(t, lock.Resource())
	}
}

// Unlock deletes only the keys with its token, and returns ErrLost if a majority has another.
func TestUnlock_OnlyOwnKeys(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{})
	for stolen, want := range map[int]error{1: nil, 2: redlock.ErrLost} {
		lock := q.lock(t, m)
		left := make([]string, 3)
		for i := range stolen {
			q.put(t, lock.Resource(), "thief", longTTL, i)
			left[i] = "thief"
		}
		if err := lock.Unlock(t.Context()); !errors.Is(err, want) {
			t.Errorf("%d of 3 keys were stolen: Unlock = %v, want %v", stolen, err, want)
		}
		q.want(t, lock.Resource(), left...)
	}
}

// On every supported server, the batch script deletes the keys with the given token and no others.
func TestUnlock_BatchScript(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		q := sharedOf(t, kind, 3)
		client := q.servers[0].Client
		var keys []string
		for _, value := range []string{"ours", "ours too", "ours\x1f7"} {
			keys = append(keys, newResource(t))
			q.put(t, keys[len(keys)-1], value, longTTL, 0)
		}
		list := newResource(t)
		require.NoError(t, client.LPush(t.Context(), list, "data").Err())
		defer client.Del(t.Context(), list)
		digits, err := client.Eval(t.Context(), scripts.Batch, append(keys, list, newResource(t)),
			"ours", "ours", "ours", "ours", "ours", "0").Text()
		require.NoError(t, err)
		require.Equal(t, "reply", digits, "10100")
		q.wantFree(t, keys[0])
		q.want(t, keys[1], "ours too", "", "")
		q.wantFree(t, keys[2])
	})
}

// Unlock also releases the key on a node that has not replied to the acquire, without waiting for that
// node.
func TestUnlock_SilentNode(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(q *quorum) <-chan struct{}{
		"late reply":   func(q *quorum) <-chan struct{} { return q.hold(proxy.ToClient, "SET", 2) },
		"late request": func(q *quorum) <-chan struct{} { return q.hold(proxy.ToServer, "SET", 2) },
		"reset": func(q *quorum) <-chan struct{} {
			broken := make(chan struct{}, 1)
			q.proxies[2].Handle(func(m proxy.Message) proxy.Action {
				if m.Direction == proxy.ToServer || m.Name != "SET" {
					return proxy.Pass
				}
				broken <- struct{}{}
				return proxy.Reset
			})
			return broken
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m := q.manager(t, redlock.Config{})
			spoiled := spoil(q)
			lock, err := m.TryLock(t.Context(), newResource(t))
			require.NoError(t, err)
			require.Receive(t, "the fault", spoiled)
			require.NoError(t, callWithDeadline(t, func() error { return lock.Unlock(context.Background()) }))
			requirelock.Ended(t, lock, redlock.ErrReleased)
			q.restore(t)
			closeManager(t, m) // waits for the requests in flight
			q.wantFree(t, lock.Resource())
		})
	}
}

// Without a quorum, Unlock ends the lock, names the failed nodes, and can be retried.
func TestUnlock_NoQuorum(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	lock := q.lock(t, q.manager(t, redlock.Config{}))
	q.cut(0, 1)
	err := lock.Unlock(t.Context())
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	require.NotErrorIs(t, err, redlock.ErrNotHeld)
	q.wantFailedNodes(t, err, 0, 1)
	requirelock.Ended(t, lock, redlock.ErrReleased)
	q.restore(t)
	require.Eventually(t, func() error { return lock.Unlock(t.Context()) })
	require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrReleased)
	q.wantFree(t, lock.Resource())
}

// Unlock releases the lock if its context is canceled before or during the call.
func TestUnlock_CanceledContext(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{})
	ctx, cancel := context.WithCancel(t.Context())
	before, during := q.lock(t, m), q.lock(t, m)
	sent := q.hold(proxy.ToServer, "EVAL", 0, 1, 2)
	unlocked := async(func() error { return during.Unlock(ctx) })
	require.Receive(t, "the requests", sent)
	cancel()
	q.restore(t)
	// After the cancellation, Unlock waits only briefly for the replies. Package redlock tests that in fake time.
	if err := require.Receive(t, "Unlock", unlocked); err != nil {
		require.ErrorIs(t, err, redlock.ErrNoQuorum, context.Canceled)
	}
	require.NoError(t, before.Unlock(ctx))
	q.wantFree(t, before.Resource())
	q.wantFree(t, during.Resource())
}

// A server whose memory is full releases a lock with a caller-chosen token and no expiry.
func TestUnlock_FullMemory(t *testing.T) {
	t.Parallel()
	q := own(t, 1, servers.Options{})
	lock := q.lock(t, q.manager(t, redlock.Config{}), redlock.WithToken("job"), redlock.WithNoExpiry())
	defer replyFaults["OOM"].begin(t, q.servers[0])()
	require.NoError(t, lock.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
}

package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// calls returns the operations of a manager and of its lock, by name.
func calls(m *redlock.Manager, lock *redlock.Lock, resource string) map[string]func(ctx context.Context) error {
	return map[string]func(ctx context.Context) error{
		"Lock":    func(ctx context.Context) error { _, err := m.Lock(ctx, resource); return err },
		"TryLock": func(ctx context.Context) error { _, err := m.TryLock(ctx, resource); return err },
		"Do": func(ctx context.Context) error {
			return m.Do(ctx, resource, func(context.Context, *redlock.Lock) error { return nil })
		},
		"IsLocked":       func(ctx context.Context) error { _, err := m.IsLocked(ctx, resource); return err },
		"Inspect":        func(ctx context.Context) error { _, err := m.Inspect(ctx, resource); return err },
		"Resume":         func(ctx context.Context) error { _, err := m.Resume(ctx, resource, "another"); return err },
		"ForceUnlock":    func(ctx context.Context) error { return m.ForceUnlock(ctx, resource) },
		"ForceUnlockAll": func(ctx context.Context) error { _, err := m.ForceUnlockAll(ctx, resource); return err },
		"Ping":           m.Ping,
		"Extend":         func(ctx context.Context) error { return lock.Extend(ctx, 0) },
		"ExtendBy":       func(ctx context.Context) error { return lock.ExtendBy(ctx, time.Second) },
		"IsHeld":         func(ctx context.Context) error { _, err := lock.IsHeld(ctx); return err },
		"Unlock":         lock.Unlock,
	}
}

// Close releases all locks and closes its own connections, but not the application's client. Later
// calls return ErrClosed.
func TestClose_ReleasesAll(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	client := redis.NewClient(&redis.Options{Addr: q.proxies[2].Addr})
	defer client.Close()
	q.nodes[2] = redlock.Client(client)
	m := q.manager(t, redlock.Config{AutoRenew: true})
	locks := []*redlock.Lock{q.lock(t, m), q.lock(t, m, redlock.WithToken("mine"))}
	closeManager(t, m)
	for _, lock := range locks {
		requirelock.Ended(t, lock, redlock.ErrReleased)
		q.wantFree(t, lock.Resource())
	}
	for name, call := range calls(m, locks[0], locks[0].Resource()) {
		if err := call(t.Context()); err != redlock.ErrClosed {
			t.Errorf("%s = %v, want ErrClosed", name, err)
		}
	}
	closeManager(t, m)
	require.Eventually(t, func() error {
		if a, b := q.proxies[0].Conns(), q.proxies[1].Conns(); a+b > 0 {
			return fmt.Errorf("%d connections are open, want none", a+b)
		}
		return nil
	})
	require.NoError(t, client.Ping(t.Context()).Err())
}

// Calls that are in progress when the manager closes return ErrClosed.
func TestClose_CallsInProgress(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m := q.manager(t, neverPolls)
	lock, taken := q.lock(t, m), newResource(t)
	q.put(t, taken, "someone", longTTL, 0, 1, 2)
	waits := async(func() error { _, err := m.Lock(context.Background(), taken); return err })
	q.awaitSubscriber(t, taken)
	runs := make(chan struct{})
	works := async(func() error {
		return m.Do(context.Background(), newResource(t), func(ctx context.Context, _ *redlock.Lock) error {
			close(runs)
			<-ctx.Done()
			if cause := context.Cause(ctx); !errors.Is(cause, redlock.ErrReleased) {
				t.Errorf("Cause = %v, want ErrReleased", cause)
			}
			return nil
		})
	})
	require.Receive(t, "the function", runs)
	sent := q.hold(proxy.ToServer, "SET", 0, 1, 2)
	tries := async(func() error { _, err := m.TryLock(context.Background(), newResource(t)); return err })
	require.Receive(t, "the requests", sent)
	ctx, cancel := context.WithTimeout(t.Context(), require.Deadline)
	defer cancel()
	closed := async(func() error { return m.Close(ctx) })
	require.Receive(t, "the end of the lock", lock.Done())
	second := async(func() error { return m.Close(ctx) })
	for _, call := range []<-chan error{waits, works, tries} {
		require.ErrorIs(t, require.Receive(t, "the call", call), redlock.ErrClosed)
	}
	q.restore(t)
	require.NoError(t, require.Receive(t, "Close", closed))
	require.NoError(t, require.Receive(t, "the second Close", second))
	q.wantFree(t, lock.Resource())
}

// Close waits for a release no longer than its context allows, and names the node that has not
// confirmed it.
func TestClose_Deadline(t *testing.T) {
	t.Parallel()
	timeout := 150 * time.Millisecond
	require.Eventually(t, func() error {
		timeout *= 2 // until the healthy nodes confirm in time
		q := shared(t, 3)
		other := q.lock(t, q.manager(t, redlock.Config{}))
		m := q.manager(t, redlock.Config{})
		held := q.lock(t, m)
		q.hold(proxy.ToServer, "EVAL", 1)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		err := callWithDeadline(t, func() error { return m.Close(ctx) })
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, q.nodes[1].String())
		for _, healthy := range []redlock.Node{q.nodes[0], q.nodes[2]} {
			if strings.Contains(err.Error(), healthy.String()) {
				return fmt.Errorf("Close = %v, want it not to name %s", err, healthy)
			}
		}
		q.restore(t)
		q.wantFree(t, held.Resource()) // the connection was closed after the release was sent
		requirelock.Held(t, other)
		return nil
	})
}

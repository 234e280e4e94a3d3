package recipes_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// testCallback checks that run treats its function as [redlock.Manager.Do] does.
func testCallback(t *testing.T, run recipe) {
	simulateEach(t, map[string]func(*testing.T, *network, recipe){
		"error":           testCallbackError,
		"panic":           testCallbackPanic,
		"lock lost":       testCallbackLost,
		"canceled before": testCallbackCanceledBefore,
		"canceled during": testCallbackCanceledDuring,
	}, func(t *testing.T, n *network, test func(*testing.T, *network, recipe)) { test(t, n, run) })
}

// The function runs once under a lock with the caller's options. Its error is returned after the release.
func testCallbackError(t *testing.T, n *network, run recipe) {
	m := n.manager()
	var locks []*redlock.Lock
	err := run(timeout(t, time.Minute), m, func(_ context.Context, lock *redlock.Lock) error {
		requirelock.Held(t, lock)
		locks = append(locks, lock)
		return errJob
	}, redlock.WithTTL(7*time.Second))
	require.ErrorIs(t, err, errJob)
	require.Equal(t, "calls", len(locks), 1)
	require.Equal(t, "TTL", locks[0].TTL(), 7*time.Second)
	requirelock.Locked(t, m, locks[0].Resource(), false)
}

// A panic reaches the caller after the release.
func testCallbackPanic(t *testing.T, n *network, run recipe) {
	m := n.manager()
	var resource string
	defer func() {
		require.Equal(t, "panic", recover(), any(errJob))
		requirelock.Locked(t, m, resource, false)
	}()
	run(timeout(t, time.Minute), m, func(_ context.Context, lock *redlock.Lock) error {
		resource = lock.Resource()
		panic(errJob)
	})
}

// The loss of the lock cancels the function's context.
func testCallbackLost(t *testing.T, n *network, run recipe) {
	var cause error
	run(timeout(t, time.Minute), n.manager(), func(ctx context.Context, lock *redlock.Lock) error {
		require.NoError(t, n.manager().ForceUnlock(ctx, lock.Resource()))
		require.Receive(t, "the cancellation", ctx.Done())
		cause = context.Cause(ctx)
		return nil
	})
	require.ErrorIs(t, cause, redlock.ErrLost)
}

// With a context that is already done, the function is not called.
func testCallbackCanceledBefore(t *testing.T, n *network, run recipe) {
	if err := run(timeout(t, 0), n.manager(), fail); err == nil || errors.Is(err, errJob) {
		t.Fatalf("error = %v, want a failure before the function is called", err)
	}
}

// Canceling the caller's context cancels the function's.
func testCallbackCanceledDuring(t *testing.T, n *network, run recipe) {
	ctx, cancel := context.WithCancel(timeout(t, time.Minute))
	defer cancel()
	err := run(ctx, n.manager(), func(ctx context.Context, _ *redlock.Lock) error {
		cancel()
		require.Receive(t, "the cancellation", ctx.Done())
		return errJob
	})
	require.ErrorIs(t, err, errJob)
}

package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// callAll calls the methods of m that send requests, and returns their errors by name.
func callAll(ctx context.Context, m *redlock.Manager) map[string]error {
	_, tried := m.TryLock(ctx, "a")
	_, waited := m.Lock(ctx, "a")
	_, asked := m.IsLocked(ctx, "a")
	_, inspected := m.Inspect(ctx, "a")
	_, resumed := m.Resume(ctx, "a", "mine")
	_, dropped := m.ForceUnlockAll(ctx, "a")
	return map[string]error{
		"TryLock": tried, "Lock": waited, "IsLocked": asked, "Inspect": inspected, "Resume": resumed,
		"ForceUnlockAll": dropped, "ForceUnlock": m.ForceUnlock(ctx, "a"), "Ping": m.Ping(ctx),
		"Do": m.Do(ctx, "a", func(context.Context, *redlock.Lock) error { return nil }),
	}
}

// Every call rejects a resource that cannot be a key before it connects.
func TestManager_InvalidResource(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for _, resource := range []string{"", strings.Repeat("x", 1025), "redlock:{x}"} {
			_, tried := r.TryLock(t.Context(), resource)
			_, asked := r.IsLocked(t.Context(), resource)
			_, inspected := r.Inspect(t.Context(), resource)
			_, resumed := r.Resume(t.Context(), resource, "mine")
			for _, err := range []error{tried, asked, inspected, resumed, r.ForceUnlock(t.Context(), resource)} {
				if bad, ok := errors.AsType[*redlock.ConfigError](err); !ok || bad.Field != "resource" {
					t.Errorf("resource %.20q: error = %v, want a ConfigError for it", resource, err)
				}
			}
		}
		require.Equal(t, "connections", len(r.Nodes[0].Conns()), 0)
		r.MustLock(r.Manager, strings.Repeat("x", 1024))
	})
}

// Every call returns the error of a context that is done, together with the outcome if there is one.
func TestManager_CanceledContext(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(0, 0, 0)
		for name, err := range callAll(rig.CanceledContext(t), r.Manager) {
			if !errors.Is(err, context.Canceled) || errors.Is(err, redlock.ErrTaken) || errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("%s = %v, want Canceled and no outcome", name, err)
			}
		}
		start := time.Now()
		_, err := r.Lock(rig.WithTimeout(t, time.Second), "a")
		took := time.Since(start)
		require.ErrorIs(t, err, context.DeadlineExceeded, redlock.ErrTaken)
		require.Equal(t, "elapsed time", took, time.Second)
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		_, err = r.TryLock(rig.WithTimeout(t, 10*time.Millisecond), "b")
		require.ErrorIs(t, err, context.DeadlineExceeded, redlock.ErrNoQuorum)
	})
}

// requireDeadline requires that call returns DeadlineExceeded at its deadline while all nodes are
// silent. The lock is on "a", and is held by the rig's manager.
func requireDeadline(t *testing.T, call func(ctx context.Context, r *rig.Rig, lock *redlock.Lock) error) {
	t.Helper()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const deadline = 10 * time.Millisecond
		lock := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		require.ErrorIs(t, call(rig.WithTimeout(t, deadline), r, lock), context.DeadlineExceeded)
		require.Equal(t, "elapsed time", time.Since(start), deadline)
	})
}

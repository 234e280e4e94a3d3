package redlock_test

import (
	"context"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// errHookContext is a context that calls f in Err.
type errHookContext struct {
	context.Context
	f func()
}

func (c errHookContext) Err() error {
	c.f()
	return c.Context.Err()
}

// A call that races Unlock reports the release, and does not blame the nodes.
func TestIsHeld_RacingUnlock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		lock := r.MustLock(r.Manager, "a")
		// IsHeld reads the context's error after the lock's.
		ctx := errHookContext{t.Context(), sync.OnceFunc(func() { r.MustUnlock(lock) })}
		_, err := lock.IsHeld(ctx)
		require.ErrorIs(t, err, redlock.ErrReleased)
	})
}

// IsHeld is true while a majority has the lock. Otherwise it ends the lock with ErrLost.
func TestIsHeld_Majority(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.SetKeys(-1)
		requirelock.Held(t, lock)
		r.SetKeys(-1, -1)
		held, err := lock.IsHeld(t.Context())
		require.Equal(t, "IsHeld", held, false)
		require.ErrorIs(t, err, redlock.ErrLost)
		requirelock.Ended(t, lock, redlock.ErrLost)
	})
}

// Without a quorum, IsHeld fails and leaves the lock valid.
func TestIsHeld_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes[:2], (*fakeredis.Node).Kill)
		held, err := lock.IsHeld(t.Context())
		require.Equal(t, "IsHeld", held, false)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.NoError(t, lock.Err())
	})
}

// IsHeld returns at its deadline.
func TestIsHeld_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, _ *rig.Rig, lock *redlock.Lock) error {
		_, err := lock.IsHeld(ctx)
		return err
	})
}

package redlock_test

import (
	"context"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// IsLocked reports whether a majority has the resource, whoever holds it.
func TestIsLocked_Majority(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		requirelock.Locked(t, r.Manager, "a", false)
		r.SetKeys(time.Minute)
		requirelock.Locked(t, r.Manager, "a", false)
		r.SetKeys(time.Minute, time.Minute)
		requirelock.Locked(t, r.Manager, "a", true)
		requirelock.Locked(t, r.Manager, "b", false)
	})
}

// IsLocked fails with ErrNoQuorum only if the missing replies could change the result.
func TestIsLocked_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(time.Minute)
		r.Nodes[2].Kill()
		_, err := r.IsLocked(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		requirelock.Locked(t, r.Manager, "b", false)
	})
}

// IsLocked returns at its deadline.
func TestIsLocked_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.IsLocked(ctx, "a")
		return err
	})
}

package redlock_test

import (
	"context"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// Ping succeeds as long as a majority replies.
func TestPing_Quorum(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.nodes[0].Kill()
		require.NoError(t, r.Ping(t.Context()))
		r.nodes[1].Kill()
		err := r.Ping(t.Context())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, nodeAddress(0), nodeAddress(1))
	})
}

// Ping reports a misconfigured node even if the others are a majority.
func TestPing_MisconfiguredMinority(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[1].SetPassword("secret")
		requirelock.ConfigError(t, r.Ping(t.Context()), "nodes[1].password")
	})
}

// Ping returns at its deadline.
func TestPing_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig, _ *redlock.Lock) error {
		return r.Ping(ctx)
	})
}

package redlock_test

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// ForEachMaster visits the other nodes when one is down, and names that one.
func TestForEachMaster_DeadNode(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[1].Kill()
		visited := make(chan string, 3)
		err := r.ForEachMaster(t.Context(), func(node string, client redis.UniversalClient) error {
			visited <- node
			return client.Ping(t.Context()).Err()
		})
		require.Equal(t, "failed node", require.ErrorAs[*redlock.NodeError](t, err).Node, rig.NodeAddress(1))
		require.Equal(t, "visits", len(visited), 2)
	})
}

// ForEachMaster names the node for which its function failed.
func TestForEachMaster_FunctionFails(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		err := r.ForEachMaster(t.Context(), func(node string, _ redis.UniversalClient) error {
			if node == rig.NodeAddress(2) {
				return rig.ErrWork
			}
			return nil
		})
		require.ErrorIs(t, err, rig.ErrWork)
		require.Equal(t, "failed node", require.ErrorAs[*redlock.NodeError](t, err).Node, rig.NodeAddress(2))
	})
}

// ForEachMaster returns at its deadline.
func TestForEachMaster_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		return r.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error { return client.Ping(ctx).Err() })
	})
}

package redlock_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// ForEachMaster visits the other nodes when one is down, and names that one.
func TestForEachMaster_DeadNode(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[1].Kill()
		visited := make(chan string, 3)
		err := r.ForEachMaster(t.Context(), func(node string, client redis.UniversalClient) error {
			visited <- node
			return client.Ping(t.Context()).Err()
		})
		require.Equal(t, "failed node", require.ErrorAs[*redlock.NodeError](t, err).Node, nodeAddress(1))
		require.Equal(t, "visits", len(visited), 2)
	})
}

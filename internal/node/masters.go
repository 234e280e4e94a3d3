package node

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// ForEachMaster calls f, possibly concurrently, with a client for each master of the node. It fails if
// it has missed one. If ctx is done, it may return before f has.
func (n *Node) ForEachMaster(ctx context.Context, f func(redis.UniversalClient) error) error {
	n.mu.Lock()
	cluster := n.layout.cluster
	n.mu.UnlockAndRun()
	var visited, masters atomic.Int64
	err := n.currentTransport().ForEachMaster(ctx, func(master redis.UniversalClient) error {
		visited.Add(1)
		if err := f(master); err != nil || !cluster {
			return err
		}
		count, err := countMasters(ctx, master)
		masters.Store(int64(count))
		return err
	})
	if err == nil && visited.Load() < masters.Load() { // go-redis leaves out a master that has failed
		return errors.New("the cluster has no working master for some keys")
	}
	return link.Sanitize(err)
}

// countMasters returns how many masters of a cluster serve slots.
func countMasters(ctx context.Context, member redis.Cmdable) (int, error) {
	ranges, err := member.ClusterSlots(ctx).Result() // Redis 6 has no CLUSTER SHARDS
	masters := make(map[[2]string]bool)
	for _, r := range ranges {
		if len(r.Nodes) > 0 {
			masters[[2]string{r.Nodes[0].ID, r.Nodes[0].Addr}] = true
		}
	}
	return len(masters), err
}

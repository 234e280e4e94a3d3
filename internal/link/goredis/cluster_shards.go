package goredis

import (
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"
)

// While a master that has been replaced is down, some servers reply to CLUSTER SHARDS in a way that misleads
// go-redis. Their reply to CLUSTER SLOTS is right.
//
//   - Redis 7.2.0 to 7.2.6, 7.4.0 and 7.4.1 list it beside its successor, and omit the shard's slots, so that no
//     command reaches the successor. See https://github.com/redis/redis/issues/13414.
//   - Redis 7.0 lists it as a shard of its own, without slots, so that ForEachMaster fails.

const clusterSlots = 16384

var errReplacedMaster = errors.New("CLUSTER SHARDS lists a failed master that has a successor")

// A shardsFilter is a hook for the members of a cluster client. It turns such a reply into an error, which makes
// the client use CLUSTER SLOTS.
type shardsFilter struct{ noHook }

func (shardsFilter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if shards, ok := cmd.(*redis.ClusterShardsCmd); ok && err == nil && listsReplacedMaster(shards.Val()) {
			return errReplacedMaster
		}
		return err
	}
}

// A noHook changes nothing. Other hooks embed it.
type noHook struct{}

func (noHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (noHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (noHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// listsReplacedMaster reports whether a shard without slots has a failed master that has a successor. The reply
// for a master without one must stand, because CLUSTER SLOTS would not show that it has failed.
func listsReplacedMaster(shards []redis.ClusterShard) bool {
	othersHaveAllSlots := countSlots(shards) == clusterSlots
	return slices.ContainsFunc(shards, func(shard redis.ClusterShard) bool {
		hasSuccessor := othersHaveAllSlots || hasMaster(shard, "online")
		return len(shard.Slots) == 0 && hasMaster(shard, "fail") && hasSuccessor
	})
}

func hasMaster(shard redis.ClusterShard, health string) bool {
	return slices.ContainsFunc(shard.Nodes, func(n redis.Node) bool { return n.Role == "master" && n.Health == health })
}

func countSlots(shards []redis.ClusterShard) (n int64) {
	for _, shard := range shards {
		for _, slots := range shard.Slots {
			n += slots.End - slots.Start + 1
		}
	}
	return n
}

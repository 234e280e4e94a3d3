package link

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A cluster client loads its slot map from a random member, one load at a time. A frozen master would
// hold up that load for the client's ReadTimeout, and so hide its own failover for long enough to lose
// a lock. While a master is unreachable, a hook therefore fails the requests for its slot map, and
// go-redis goes on to the next member.

// avoidTime is longer than the time between two attempts to reroute a shard.
const avoidTime = 3 * time.Second

var (
	errAvoided = errors.New("redlock: this member does not reply")

	avoidHooks perClient[redis.Client, *avoidHook]
)

// avoidInReloads keeps a cluster client from loading its slot map from member for a while.
func avoidInReloads(member *redis.Client) {
	hook, created := avoidHooks.get(member, func() *avoidHook { return new(avoidHook) })
	hook.until.Store(new(time.Now().Add(avoidTime)))
	if created {
		member.AddHook(hook)
	}
}

// An avoidHook passes everything through, except for requests for the slot map until a given time.
type avoidHook struct{ until atomic.Pointer[time.Time] }

func (h *avoidHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		switch cmd.(type) {
		case *redis.ClusterShardsCmd, *redis.ClusterSlotsCmd:
			if time.Now().Before(*h.until.Load()) {
				return errAvoided
			}
		}
		return next(ctx, cmd)
	}
}

func (*avoidHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*avoidHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

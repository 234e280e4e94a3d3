package goredis

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A route is a go-redis client as a transport uses it.
type route struct {
	client  redis.UniversalClient // with the user's wrappers
	single  *redis.Client         // the client without wrappers, if it is of this type
	cluster *redis.ClusterClient  // likewise

	members   sync.Map                  // the addresses that a client of our own has learned, as keys
	gapSeenAt atomic.Pointer[time.Time] // when the slot map last had no master for a key
}

func newRoute(client, bare redis.UniversalClient) *route {
	r := &route{client: client}
	r.single, _ = bare.(*redis.Client)
	r.cluster, _ = bare.(*redis.ClusterClient)
	return r
}

var errNoMaster = errors.New("the cluster has no working master for the key")

// A failed master can be missing from the slot map, and go-redis then returns a random one for its
// keys. Several lookups that differ reveal such a gap.
const (
	lookups        = 2
	lookupsNearGap = 16
	gapMemory      = time.Minute
)

// masterFor returns the master of key according to a cluster client's cached slot map. It returns
// nil for another client, and if the cluster reports that master as failed.
func (r *route) masterFor(ctx context.Context, key string) (master *redis.Client) {
	if r.cluster == nil {
		return nil
	}
	n := lookups
	if seenAt := r.gapSeenAt.Load(); seenAt != nil && time.Since(*seenAt) < gapMemory {
		n = lookupsNearGap
	}
	for range n {
		found, err := r.cluster.MasterForKey(ctx, key)
		if err != nil {
			return nil
		}
		if master != nil && found != master {
			r.gapSeenAt.Store(new(time.Now()))
			return nil
		}
		master = found
	}
	return master
}

// findGaps looks for a gap in the slot map before a command falls into it.
func (r *route) findGaps(ctx context.Context) {
	for i := range sampleKeys {
		r.masterFor(ctx, strconv.Itoa(i))
	}
}

// addressFor returns the address of the client that masterFor returns, or "".
func (r *route) addressFor(ctx context.Context, key string) string {
	if master := r.masterFor(ctx, key); master != nil {
		return master.Options().Addr
	}
	return ""
}

// poolFor returns the connections that serve key.
func (t *Transport) poolFor(ctx context.Context, key string) (pool, error) {
	r := t.route.Load()
	key = cmp.Or(key, t.cfg.KeyPrefix+"ping")
	switch {
	case r.single != nil:
		return pool{r.single, &t.calls, key}, nil
	case r.cluster == nil:
		return pool{r.client, &t.calls, key}, nil
	}
	if master := r.masterFor(ctx, key); master != nil {
		return pool{master, &t.calls, key}, nil
	}
	return pool{}, errNoMaster
}

// loadSlots returns when a cluster client has a slot map.
func (r *route) loadSlots(ctx context.Context) error {
	_, err := r.cluster.MasterForKey(ctx, "0")
	if errors.Is(err, redis.ErrClusterTopologyUnhealthy) { // only this key's master has failed
		return nil
	}
	return err
}

// reloadSlots makes a cluster client reload its slot map. ForEachMaster waits for that, and ReloadState does not.
func (r *route) reloadSlots(ctx context.Context) {
	_ = r.cluster.ForEachMaster(ctx, func(context.Context, *redis.Client) error { return nil })
}

// helloCommand returns a HELLO that leaves a connection of via on its protocol. Redis 6.0 requires the
// version, and without it Dragonfly and Kvrocks switch to RESP2. A client with a cache refuses it.
func (r *route) helloCommand(via redis.UniversalClient) []string {
	client, isBare := via.(*redis.Client)
	if !isBare {
		client = r.single
	}
	switch {
	case client == nil, client.Options().ClientSideCacheConfig != nil, client.Options().ClientSideCache != nil:
		return []string{"HELLO"}
	case client.Options().Protocol == 2:
		return []string{"HELLO", "2"}
	}
	return []string{"HELLO", "3"}
}

// capacity returns how many connections the client may use for the pipelines to one server.
func (r *route) capacity() int {
	var size, maxActive, dedicated int
	switch {
	case r.single != nil:
		o := r.single.Options()
		size, maxActive, dedicated = o.PoolSize, o.MaxActiveConns, o.PipelinePoolSize
	case r.cluster != nil:
		o := r.cluster.Options()
		size, maxActive, dedicated = o.PoolSize, o.MaxActiveConns, o.PipelinePoolSize
	}
	if maxActive > 0 {
		size = min(size, maxActive)
	}
	if dedicated == 0 {
		dedicated = redis.DefaultPipelinePoolSize
	}
	return size + max(dedicated, 0)
}

// hasLimiter reports whether the client's own [redis.Limiter] may refuse a pipeline.
func (r *route) hasLimiter() bool { return r.single != nil && r.single.Options().Limiter != nil }

// isPoolFull reports whether the main pool of a single server has all its connections in use.
func (r *route) isPoolFull() bool {
	return r.single != nil && isFull(r.single.PoolStats(), r.single.Options().PoolSize)
}

// A poolLoad describes a client's pools for one server: the main one, and any for pipelines. A call waits only for
// the main one.
type poolLoad struct {
	full    bool   // both have all their connections in use
	hits    uint32 // how often they have reused a connection
	waiting uint32 // the calls that are waiting now
	served  uint32 // the calls that have ended their wait for the main pool
}

// loadFor returns the load for the server of key, or the zero value behind a wrapper that hides its client.
func (r *route) loadFor(ctx context.Context, key string) poolLoad {
	client := cmp.Or(r.single, r.masterFor(ctx, key))
	if client == nil {
		return poolLoad{}
	}
	stats, options := client.PoolStats(), client.Options()
	load := poolLoad{
		full:    isFull(stats, options.PoolSize),
		hits:    stats.Hits,
		waiting: stats.PendingRequests,
		served:  stats.Hits + stats.Misses + stats.Timeouts,
	}
	if dedicated := (*redis.PoolStats)(stats.PipelineStats); dedicated != nil {
		load.full = load.full && isFull(dedicated, cmp.Or(options.PipelinePoolSize, redis.DefaultPipelinePoolSize))
		load.hits += dedicated.Hits
	}
	return load
}

func isFull(stats *redis.PoolStats, size int) bool {
	return stats.IdleConns == 0 && int(stats.TotalConns) >= size
}

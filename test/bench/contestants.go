package bench

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	redsyncrueidis "github.com/go-redsync/redsync/v4/redis/rueidis"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidiscompat"
	"github.com/redis/rueidis/rueidislock"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// The names of the libraries, as the manual gives them.
const (
	ByURI         = "redlock by URI"
	ThroughClient = "redlock through a client"
	Redsync       = "redsync"
	Redislock     = "bsm/redislock"
	Rueidislock   = "rueidislock"
)

// A Contestant is a library with some settings.
type Contestant struct {
	Name string

	// Cycle acquires a free resource without waiting, and releases it.
	Cycle func(ctx context.Context, resource string) error
}

// Contestants returns this library and the peers that can use all of the quorum's servers. A peer is included
// with each of the settings that can be the fastest.
func (q *Quorum) Contestants(tb testing.TB) []Contestant {
	tb.Helper()
	all := []Contestant{q.ByURI(), q.ThroughClient(tb)}
	var nodes []rueidis.ClientOption
	for _, addrs := range q.addrs {
		nodes = append(nodes, rueidis.ClientOption{InitAddress: addrs, ForceSingleClient: len(addrs) == 1})
	}
	if len(nodes) == 1 {
		return append(all, peersOnOneNode(tb, q.Clients, nodes[0])...)
	}
	for _, failFast := range []bool{false, true} {
		for _, pool := range Pools {
			all = append(all, q.Redsync(pool, failFast))
		}
		all = append(all, redsyncOnRueidis(tb, nodes, failFast)...)
	}
	return all
}

// peersOnOneNode returns the peers on a server or a cluster.
func peersOnOneNode(tb testing.TB, clients map[Pool][]redis.UniversalClient, node rueidis.ClientOption) []Contestant {
	tb.Helper()
	var all []Contestant
	for _, pool := range Pools {
		all = append(all, redsyncOn(pool.label(Redsync), newRedsync(clients[pool]), false))
	}
	all = append(all, redsyncOnRueidis(tb, []rueidis.ClientOption{node}, false)...)
	for _, pool := range Pools {
		all = append(all, redislockOn(pool.label(Redislock), clients[pool][0]))
	}
	delayed := node
	delayed.MaxFlushDelay = 20 * time.Microsecond // the documentation of the field suggests this
	return append(all, rueidislockOn(tb, node), rueidislockOn(tb, delayed))
}

// ByURI returns this library on its own connections.
func (q *Quorum) ByURI() Contestant { return redlockOn(ByURI, q.Manager) }

// ThroughClient returns this library on go-redis clients with default settings.
func (q *Quorum) ThroughClient(tb testing.TB) Contestant {
	tb.Helper()
	return redlockOn(ThroughClient, newManager(tb, onClients(q.Clients[DefaultPool])))
}

// Redsync returns redsync. With failFast it returns at the majority, and otherwise it waits for all servers.
func (q *Quorum) Redsync(pool Pool, failFast bool) Contestant {
	return redsyncOn(pool.label(Redsync), newRedsync(q.Clients[pool]), failFast)
}

func onClients(clients []redis.UniversalClient) (cfg redlock.Config) {
	for _, client := range clients {
		cfg.Nodes = append(cfg.Nodes, redlock.Client(client))
	}
	return cfg
}

func redlockOn(name string, m *redlock.Manager) Contestant {
	return Contestant{name, func(ctx context.Context, resource string) error {
		lock, err := m.TryLock(ctx, resource)
		if err != nil {
			return err
		}
		return lock.Unlock(ctx)
	}}
}

func newRedsync(clients []redis.UniversalClient) *redsync.Redsync {
	var pools []redsyncredis.Pool
	for _, client := range clients {
		pools = append(pools, goredis.NewPool(client))
	}
	return redsync.New(pools...)
}

// redsyncOnRueidis returns redsync with its adapter for rueidis, a client that pipelines concurrent calls.
func redsyncOnRueidis(tb testing.TB, nodes []rueidis.ClientOption, failFast bool) (all []Contestant) {
	tb.Helper()
	const defaultConnections, oneConnection = 0, -1 // rueidislock always has one
	for _, multiplex := range []int{defaultConnections, oneConnection} {
		var pools []redsyncredis.Pool
		for _, node := range nodes {
			node.PipelineMultiplex = multiplex
			client, err := rueidis.NewClient(node)
			require.NoError(tb, err)
			tb.Cleanup(client.Close)
			pools = append(pools, redsyncrueidis.NewPool(rueidiscompat.NewAdapter(client)))
		}
		all = append(all, redsyncOn(Redsync+" on rueidis", redsync.New(pools...), failFast))
	}
	return all
}

func redsyncOn(name string, r *redsync.Redsync, failFast bool) Contestant {
	options := []redsync.Option{redsync.WithExpiry(TTL), redsync.WithFailFast(failFast)}
	return Contestant{name, func(ctx context.Context, resource string) error {
		mutex := r.NewMutex(resource, options...)
		if err := mutex.TryLockContext(ctx); err != nil {
			return err
		}
		return unlockRedsync(ctx, mutex)
	}}
}

var errNotDeleted = errors.New("no majority has deleted the key")

func unlockRedsync(ctx context.Context, mutex *redsync.Mutex) error {
	ok, err := mutex.UnlockContext(ctx)
	if !ok && err == nil {
		err = errNotDeleted
	}
	return err
}

func redislockOn(name string, client redis.UniversalClient) Contestant {
	locker := redislock.New(client)
	return Contestant{name, func(ctx context.Context, resource string) error {
		lock, err := locker.Obtain(ctx, resource, TTL, nil)
		if err != nil {
			return err
		}
		return lock.Release(ctx)
	}}
}

// NewRueidislock returns rueidislock with one key for each lock, as its README advises for one server.
func NewRueidislock(client rueidis.ClientOption, ttl time.Duration) (rueidislock.Locker, error) {
	return rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: client, KeyValidity: ttl, KeyMajority: 1, NoLoopTracking: true,
		// This is the timeout of an acquire. The default of 20 ms would fail calls on a busy or distant server.
		TryNextAfter: time.Second,
	})
}

func rueidislockOn(tb testing.TB, client rueidis.ClientOption) Contestant {
	tb.Helper()
	locker, err := NewRueidislock(client, TTL)
	require.NoError(tb, err)
	tb.Cleanup(locker.Close)
	return Contestant{Rueidislock, func(ctx context.Context, resource string) error {
		held, release, err := locker.TryWithContext(ctx, resource)
		if err != nil {
			return err
		}
		return unlockRueidislock(held, release)
	}}
}

// unlockRueidislock returns an error if the lock had been lost.
func unlockRueidislock(held context.Context, release context.CancelFunc) error {
	defer release()
	return held.Err()
}

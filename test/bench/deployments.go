package bench

import (
	"context"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Deployments holds the ratios for set-ups other than five direct connections.
type Deployments struct {
	ClientLatency    float64 // p50 through a user's client relative to bsm/redislock, one caller
	ClientThroughput float64 // relative to bsm/redislock, 64 callers
	Cluster          float64 // throughput on three shards relative to redsync, 64 callers
	Guard            float64 // throughput on five nodes with a restart guard relative to without, 64 callers
}

// CompareDeployments measures each ratio in alternating turns.
func CompareDeployments(tb testing.TB) (d Deployments) {
	tb.Helper()
	const callers = 64
	throughput := func(ours, theirs Contestant) float64 {
		turns := Rounds{Callers: callers, N: 7, Turn: 300 * time.Millisecond}.Alternate(tb, ours, theirs)
		return turns[0].PerSecond() / turns[1].PerSecond()
	}
	q := Start(tb, callers)
	client := q.Clients[0]
	onClient := redlockOn(tb, redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}})
	turns := Rounds{Callers: 1, N: 25, Turn: 100 * time.Millisecond}.Alternate(tb, onClient, bsmOn(client))
	d.ClientLatency = float64(turns[0].Latency(0.5)) / float64(turns[1].Latency(0.5))
	d.ClientThroughput = throughput(onClient, bsmOn(client))

	guarded := redlock.Config{RestartGuard: TTL}
	for _, s := range q.Servers {
		guarded.Nodes = append(guarded.Nodes, redlock.Addr("127.0.0.1", s.Port))
	}
	d.Guard = throughput(redlockOn(tb, guarded), q.Redlock())

	shards := servers.StartCluster(tb, servers.Installed, servers.ClusterOptions{NoReplicas: true})
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: shards.Addrs(), PoolSize: callers})
	tb.Cleanup(func() { _ = cluster.Close() })
	onCluster := redlockOn(tb, redlock.Config{Nodes: []redlock.Node{redlock.Client(cluster)}})
	d.Cluster = throughput(onCluster, redsyncOn("redsync", []*redis.ClusterClient{cluster}, redsync.WithFailFast(false)))
	return d
}

// redlockOn returns this library with a manager of its own.
func redlockOn(tb testing.TB, cfg redlock.Config) Contestant {
	tb.Helper()
	return (&Quorum{Manager: newManager(tb, cfg)}).Redlock()
}

// newManager returns a manager that is closed when the benchmark ends.
func newManager(tb testing.TB, cfg redlock.Config) *redlock.Manager {
	tb.Helper()
	m, err := redlock.New(cfg)
	if err == nil && cfg.RestartGuard > 0 {
		err = m.Admit(tb.Context())
	}
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

func bsmOn(client *redis.Client) Contestant {
	locker := redislock.New(client)
	return Contestant{"bsm/redislock", func(resource string) Pair {
		return func(ctx context.Context) error {
			lock, err := locker.Obtain(ctx, resource, TTL, nil)
			if err != nil {
				return err
			}
			return lock.Release(ctx)
		}
	}}
}

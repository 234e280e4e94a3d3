//go:build full

package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A clusterSite is the cluster of a test of the grace period. The slot of shardTags[i] is on Masters[i].
type clusterSite struct {
	*servers.Cluster
	t        *testing.T
	byClient bool
}

// onClusterSites runs f on a new cluster by URI, and on another through clients.
func onClusterSites(t *testing.T, options servers.ClusterOptions, f func(t *testing.T, c clusterSite)) {
	for _, byClient := range []bool{false, true} {
		t.Run(fmt.Sprint("client=", byClient), func(t *testing.T) {
			t.Parallel()
			c := servers.StartCluster(t, servers.Default, options)
			avoidShardsBug(t, c)
			f(t, clusterSite{Cluster: c, t: t, byClient: byClient})
		})
	}
}

// manager returns a connected manager with the default settings.
func (c clusterSite) manager() *redlock.Manager {
	node := parse(c.t, c.URI())
	if c.byClient {
		node = borrow(c.t, clusterClient(c.Cluster))
	}
	m := openDefault(c.t, node)
	require.Eventually(c.t, func() error { return m.Ping(c.t.Context()) })
	return m
}

// requireOneHolder requires that no lock has two holders, and that no job runs twice, when the first shard loses
// its keys. restarts is whether its master is then a young one, which a new manager can see.
func (c clusterSite) requireOneHolder(restarts bool, lose func()) {
	t, tag, long := c.t, shardTags[0], redlock.WithTTL(time.Minute)
	holder, idleRival, busyRival, idleScheduler := c.manager(), c.manager(), c.manager(), c.manager()
	triggerJob(t, idleScheduler, tag+"idle", true)
	triggerJob(t, holder, tag+"busy", true)
	var held contest
	held.add(acquireRetrying(t, holder, tag+"renewed", long, redlock.WithAutoRenew()))
	held.add(acquireRetrying(t, holder, tag+"plain", long))
	held.add(acquireRetrying(t, holder, tag+"reader", long, redlock.WithShared()))
	kept := acquireRetrying(t, holder, shardTags[1], long, redlock.WithAutoRenew())

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var busy, late errgroup.Group
	busy.Go(repeat(ctx, 0, func() error { return held.challenge(ctx, busyRival) }))
	lose()
	idleTime := time.After(7 * time.Second) // so the new master is no longer young
	rivals := []*redlock.Manager{idleRival}
	if restarts {
		rivals = append(rivals, c.manager())
	}
	for _, rival := range rivals {
		late.Go(func() error { return held.challenge(ctx, rival) })
	}
	errs := []error{late.Wait()}
	for _, rival := range append(rivals, busyRival) { // again, when its grace period has certainly ended
		require.Eventually(t, func() error { return cycle(ctx, rival, tag+newResource(t)) })
		errs = append(errs, held.challenge(ctx, rival))
	}
	stop()
	require.NoError(t, errors.Join(append(errs, busy.Wait())...))
	for _, lock := range held.all() {
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
	}
	require.Between(t, "locks that the rivals have taken", held.taken.Load(), 3, 1<<62)
	requirelock.Held(t, kept)

	triggerJob(t, busyRival, tag+"busy", false)
	<-idleTime
	triggerJob(t, idleScheduler, tag+"idle", false)
}

// A master that is killed and restarts empty at once gives no second holder. A pause of the machine could cut off
// the holder, so the tests of this file run alone.
func TestClusterGrace_Restart(t *testing.T) {
	onClusterSites(t, servers.ClusterOptions{NoReplicas: true}, func(t *testing.T, c clusterSite) {
		c.AwaitRestartable(t, c.Masters[0])
		c.requireOneHolder(true, func() { c.Masters[0].Restart(t) })
	})
}

// Neither does one that then refuses the check, because the permission for INFO was granted but not saved.
func TestClusterGrace_RefusesAfterRestart(t *testing.T) {
	options := servers.ClusterOptions{NoReplicas: true}
	options.Member.Config = []string{"user app on >secret ~* &* +@all -info"}
	onClusterSites(t, options, func(t *testing.T, c clusterSite) {
		for _, s := range c.Servers {
			require.NoError(t, s.Client.ACLSetUser(t.Context(), "app", "+info").Err())
		}
		open := func() *redlock.Manager {
			node := parse(t, "redis+cluster://app:secret@"+c.Masters[1].Addr)
			if c.byClient {
				options := &redis.ClusterOptions{Addrs: c.Addrs(), Username: "app", Password: "secret"}
				node = borrow(t, redis.NewClusterClient(options))
			}
			quiet := redlock.WithLogger(slog.New(slog.DiscardHandler)) // the refusal causes a warning
			return openConfig(t, redlock.Config{Nodes: []redlock.Node{node}}, quiet)
		}
		holder, rival, master := open(), open(), c.Masters[0]
		c.AwaitRestartable(t, master)
		lost := acquireRetrying(t, holder, shardTags[0], redlock.WithTTL(time.Minute))
		kept := acquireRetrying(t, holder, shardTags[1], redlock.WithTTL(time.Minute))
		require.Eventually(t, func() error { return cycle(t.Context(), rival, shardTags[0]+"before") })

		master.Restart(t)
		requireLostFirst(t, lost, rival)
		requirelock.Held(t, kept)
		denials := master.Client.ACLLog(t.Context(), 10).Val()
		isCheck := func(e *redis.ACLLogEntry) bool { return e.Context == "lua" && e.Object == "info" }
		require.Equal(t, "the master has refused INFO in a script", slices.ContainsFunc(denials, isCheck), true)
	})
}

// Neither does the promotion of a replica that lacks the keys.
func TestClusterGrace_LaggingReplica(t *testing.T) {
	options := servers.ClusterOptions{Member: servers.Options{Config: []string{"cluster-replica-validity-factor 0"}}}
	onClusterSites(t, options, func(t *testing.T, c clusterSite) {
		master := c.Masters[0]
		require.NoError(t, master.Client.ACLSetUser(t.Context(), "default", "-psync", "-sync").Err())
		require.NoError(t, master.Client.ClientKillByFilter(t.Context(), "TYPE", "replica").Err())
		c.requireOneHolder(false, func() {
			master.Kill(t)
			defer c.DetectFailures(t)()
			c.AwaitMaster(t, shardTags[0], c.Replicas[0])
		})
	})
}

// longestCall locks and unlocks the resources in turn until ctx is done, and stores how long the slowest call took.
func longestCall(ctx context.Context, m *redlock.Manager, longest *time.Duration, resources ...string) func() error {
	var calls int
	return repeat(ctx, time.Millisecond, func() error {
		calls++
		start := time.Now()
		err := cycle(context.WithoutCancel(ctx), m, resources[calls%len(resources)])
		*longest = max(*longest, time.Since(start))
		return err
	})
}

// A planned failover loses no lock, and pauses only its shard.
func TestClusterGrace_Failover(t *testing.T) {
	onClusterSites(t, servers.ClusterOptions{}, func(t *testing.T, c clusterSite) {
		m := c.manager()
		lock := acquireRetrying(t, m, shardTags[0]+"renewed", redlock.WithAutoRenew())
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var load errgroup.Group
		pauses := make([]time.Duration, len(shardTags))
		for i, tag := range shardTags {
			load.Go(longestCall(ctx, m, &pauses[i], tag))
		}
		require.NoError(t, c.Replicas[0].Client.ClusterFailover(ctx).Err())
		c.AwaitMaster(t, shardTags[0], c.Replicas[0])
		require.Eventually(t, func() error { return cycle(ctx, m, shardTags[0]+"after") })
		stop()
		require.NoError(t, load.Wait())
		require.NoError(t, lock.Extend(t.Context(), 0))
		t.Log("the longest calls:", pauses)
		require.Between(t, "the pause of the shard", pauses[0], 2*time.Second, 2500*time.Millisecond)
		require.Between(t, "the pause of the others", max(pauses[1], pauses[2]), 0, time.Second)
	})
}

// A resharding between old masters pauses nothing.
func TestClusterGrace_Resharding(t *testing.T) {
	onClusterSites(t, servers.ClusterOptions{NoReplicas: true}, func(t *testing.T, c clusterSite) {
		var keys []string
		for i, slots := 0, map[int]bool{}; len(keys) < 300; i++ {
			if key := fmt.Sprint("{", i, "}"); !slots[c.Slot(t, key)] && c.Master(t, key) == c.Masters[0] {
				keys, slots[c.Slot(t, key)] = append(keys, key), true
			}
		}
		m := c.manager()
		lock := acquireRetrying(t, m, keys[0]+"renewed", redlock.WithAutoRenew())
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var load errgroup.Group
		pauses := make([]time.Duration, 4)
		for i := range pauses {
			load.Go(longestCall(ctx, m, &pauses[i], keys[75*i:75*(i+1)]...))
		}
		for _, key := range keys {
			c.Migrate(t, key).Finish(t)
		}
		stop()
		require.NoError(t, load.Wait())
		require.NoError(t, lock.Extend(t.Context(), 0))
		t.Log("the longest calls:", pauses)
		require.Between(t, "the longest call", slices.Max(pauses), 0, time.Second)
	})
}

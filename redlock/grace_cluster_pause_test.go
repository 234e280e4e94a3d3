package redlock_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// onEach returns a resource with the given prefix on each shard.
func (c *clusterRig) onEach(prefix string) (resources []string) {
	for _, shard := range c.Shards() {
		i := 0
		for c.Owner(fmt.Sprint(prefix, i)) != shard {
			i++
		}
		resources = append(resources, fmt.Sprint(prefix, i))
	}
	return resources
}

// requireNoPause requires that m acquires each of the resources at once.
func (c *clusterRig) requireNoPause(m *redlock.Manager, resources []string) {
	c.t.Helper()
	for _, resource := range resources {
		require.NoError(c.t, m.Do(withTimeout(c.t, noWait), resource, noWork))
	}
}

func (c *clusterRig) eachMember(f func(*fakeredis.Node)) {
	for _, shard := range c.Shards() {
		f(shard.Master())
		f(shard.Replica())
	}
}

// After all shards have failed over, a quiet manager waits for them together. The error says that it has only just
// found the new server.
func TestClusterGrace_Patching(t *testing.T) {
	t.Parallel()
	for name, kind := range clusterKinds {
		kind.shards = 12
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClusterRig(t, kind)
				inTurn, grouped, hasty, resources := c.connected(), c.connected(), c.connected(), c.onEach("a")
				faketime.Advance(time.Minute)
				each(c.Shards(), (*fakeredis.Shard).Failover)
				faketime.Advance(10 * time.Minute)

				start := time.Now()
				for _, resource := range resources {
					require.NoError(t, inTurn.Do(t.Context(), resource, noWork))
				}
				require.Between(t, "the waits for one after the other", time.Since(start), failoverGrace, 3*time.Second)

				start = time.Now()
				require.NoError(t, recipes.DoAll(t.Context(), grouped, resources,
					func(context.Context, *recipes.Group) error { return nil }))
				require.Between(t, "the wait for all", time.Since(start), failoverGrace, 3*time.Second)

				err := hasty.Do(withTimeout(t, time.Second), resources[0], noWork)
				require.ErrorContains(t, err, "this process has just found a new server")
				faketime.Advance(2 * time.Second)
				c.requireNoPause(hasty, resources)
			})
		})
	}
}

// The keys of the samples pass an ACL that allows the application's, so masters that were promoted long ago do not
// pause.
func TestClusterGrace_KeyPattern(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"app:a", "app:{tag}:a"} {
		onClusters(t, func(t *testing.T, c *clusterRig) {
			each(c.Shards(), (*fakeredis.Shard).Failover)
			c.eachMember(func(n *fakeredis.Node) { n.SetACL("+@all", "~app:*", "&*") })
			m := c.newManager()
			require.NoError(t, m.Do(t.Context(), first, noWork))
			faketime.Advance(time.Minute)
			c.requireNoPause(m, c.onEach("app:"))
		})
	}
}

// A cluster that has never failed over pauses no call, although the samples have failed.
func TestClusterGrace_NoSamples(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		checks := countChecks(c.home.Master(), "ERR try again")
		m := c.connected()
		faketime.Advance(time.Minute)
		require.Equal(t, "failed samples", checks.Load(), 1)
		countChecks(c.home.Master(), "")
		c.requireNoPause(m, c.onEach("a"))
	})
}

// If the address of the seed moves to another cluster, its masters are new, even if they are older than the process.
func TestClusterGrace_OtherCluster(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		const seed = "10.0.9.1:6379"
		c.net.Redirect(seed, c.home.Master())
		c.seeds = []string{seed, seed}
		next := c.net.StartCluster(t, 3)
		each(next.Shards(), configureShard)
		holder, rival := c.connected(), c.connected()
		held := c.mustLock(holder, slotTag+"a", longTTL)
		faketime.Advance(10 * time.Second)
		c.net.Redirect(seed, next.Shards()[0].Master())
		c.eachMember((*fakeredis.Node).Kill)
		_, err := rival.Lock(t.Context(), held.Resource(), redlock.WithWait(time.Minute))
		require.NoError(t, err)
		require.ErrorIs(t, held.Err(), redlock.ErrLost)
	})
}

// A client that divides the keys among standalone servers does not take one of them for the restart of another. With
// one server, as for a FailoverClusterClient, there is a grace period.
func TestClusterGrace_StandaloneShards(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, map[string]int{"one": 1, "three": 3}, func(t *testing.T, r *rig, servers int) {
		var slots []redis.ClusterSlot
		for i := range servers {
			nodes := []redis.ClusterNode{{Addr: nodeAddress(i)}}
			slots = append(slots, redis.ClusterSlot{Start: 16384 * i / servers, End: 16384*(i+1)/servers - 1, Nodes: nodes})
		}
		c := &clusterRig{t: t}
		m := c.newManagerOn(redlock.Client(c.newClient(redis.ClusterOptions{
			Dialer:       r.net.DialContext,
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
		})))
		for i := range 90 {
			c.requireNoPause(m, []string{fmt.Sprint(i)})
			faketime.Advance(graceRetry)
		}
		for _, n := range r.nodes[:servers] {
			requireAtLeast(t, "the scripts of a server", countCommands(n, "EVALSHA"), 1)
		}
		if servers == 1 {
			r.nodes[0].StartEmpty()
			requireAtLeast(t, "the wait after a restart", c.timeLock(m, slotTag), failoverGrace)
		}
	})
}

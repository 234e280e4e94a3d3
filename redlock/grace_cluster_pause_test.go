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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// onEach returns a resource with the given prefix on each shard.
func onEach(c *rig.Cluster, prefix string) (resources []string) {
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
func requireNoPause(c *rig.Cluster, m *redlock.Manager, resources []string) {
	c.T.Helper()
	for _, resource := range resources {
		require.NoError(c.T, m.Do(rig.WithTimeout(c.T, noWait), resource, rig.NoWork))
	}
}

// After all shards have failed over, a quiet manager waits for them together. The error says that it has only just
// found the new server.
func TestClusterGrace_Patching(t *testing.T) {
	t.Parallel()
	for name, kind := range rig.ClusterKinds {
		kind.Shards = 12
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rig.NewCluster(t, kind)
				inTurn, grouped, hasty, resources := connected(c), connected(c), connected(c), onEach(c, "a")
				faketime.Advance(time.Minute)
				rig.Each(c.Shards(), (*fakeredis.Shard).Failover)
				faketime.Advance(10 * time.Minute)

				start := time.Now()
				for _, resource := range resources {
					require.NoError(t, inTurn.Do(t.Context(), resource, rig.NoWork))
				}
				require.Between(t, "the waits for one after the other", time.Since(start), rig.FailoverGrace, 3*time.Second)

				start = time.Now()
				require.NoError(t, recipes.DoAll(t.Context(), grouped, resources,
					func(context.Context, *recipes.Group) error { return nil }))
				require.Between(t, "the wait for all", time.Since(start), rig.FailoverGrace, 3*time.Second)

				err := hasty.Do(rig.WithTimeout(t, time.Second), resources[0], rig.NoWork)
				require.ErrorContains(t, err, "this process has just found a new server")
				faketime.Advance(2 * time.Second)
				requireNoPause(c, hasty, resources)
			})
		})
	}
}

// The keys of the samples pass an ACL that allows the application's, so masters that were promoted long ago do not
// pause.
func TestClusterGrace_KeyPattern(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"app:a", "app:{tag}:a"} {
		rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
			rig.Each(c.Shards(), (*fakeredis.Shard).Failover)
			c.EachMember(func(n *fakeredis.Node) { n.SetACL("+@all", "~app:*", "&*") })
			m := c.NewManager()
			require.NoError(t, m.Do(t.Context(), first, rig.NoWork))
			faketime.Advance(time.Minute)
			requireNoPause(c, m, onEach(c, "app:"))
		})
	}
}

// A cluster that has never failed over pauses no call, although the samples have failed.
func TestClusterGrace_NoSamples(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		checks := rig.CountChecks(c.Home.Master(), "ERR try again")
		m := connected(c)
		faketime.Advance(time.Minute)
		require.Equal(t, "failed samples", checks.Load(), 1)
		rig.CountChecks(c.Home.Master(), "")
		requireNoPause(c, m, onEach(c, "a"))
	})
}

// If the address of the seed moves to another cluster, its masters are new, even if they are older than the process.
func TestClusterGrace_OtherCluster(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		const seed = "10.0.9.1:6379"
		c.Net.Redirect(seed, c.Home.Master())
		c.Seeds = []string{seed, seed}
		next := c.Net.StartCluster(t, 3)
		rig.Each(next.Shards(), rig.ConfigureShard)
		holder, rival := connected(c), connected(c)
		held := c.MustLock(holder, rig.SlotTag+"a", longTTL)
		faketime.Advance(10 * time.Second)
		c.Net.Redirect(seed, next.Shards()[0].Master())
		c.EachMember((*fakeredis.Node).Kill)
		_, err := rival.Lock(t.Context(), held.Resource(), redlock.WithWait(time.Minute))
		require.NoError(t, err)
		require.ErrorIs(t, held.Err(), redlock.ErrLost)
	})
}

// A client that divides the keys among standalone servers does not take one of them for the restart of another. With
// one server, as for a FailoverClusterClient, there is a grace period.
func TestClusterGrace_StandaloneShards(t *testing.T) {
	t.Parallel()
	counts := map[string]int{"one": 1, "three": 3}
	rig.ForEachCase(t, 3, redlock.Config{}, counts, func(t *testing.T, r *rig.Rig, servers int) {
		var slots []redis.ClusterSlot
		for i := range servers {
			nodes := []redis.ClusterNode{{Addr: rig.NodeAddress(i)}}
			slots = append(slots, redis.ClusterSlot{Start: 16384 * i / servers, End: 16384*(i+1)/servers - 1, Nodes: nodes})
		}
		c := &rig.Cluster{T: t}
		m := c.NewManagerOn(redlock.Client(c.NewClient(redis.ClusterOptions{
			Dialer:       r.Net.DialContext,
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
		})))
		for i := range 90 {
			requireNoPause(c, m, []string{fmt.Sprint(i)})
			faketime.Advance(rig.GraceRetry)
		}
		for _, n := range r.Nodes[:servers] {
			rig.RequireAtLeast(t, "the scripts of a server", rig.CountCommands(n, "EVALSHA"), 1)
		}
		if servers == 1 {
			r.Nodes[0].StartEmpty()
			rig.RequireAtLeast(t, "the wait after a restart", c.TimeLock(m, rig.SlotTag), rig.FailoverGrace)
		}
	})
}

//go:build full

package integration

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// startPatchedCluster returns a cluster whose shards have all failed over.
func startPatchedCluster(t *testing.T) *servers.Cluster {
	t.Helper()
	c := servers.StartCluster(t, servers.Default, servers.ClusterOptions{})
	avoidShardsBug(t, c)
	for i, replica := range c.Replicas {
		require.NoError(t, replica.Client.ClusterFailover(t.Context()).Err())
		c.AwaitMaster(t, shardTags[i], replica)
		replica.AwaitAge(t)
	}
	return c
}

// Masters that were promoted before a manager started pause none of its calls, even if the ACL allows only keys that
// begin with something other than KeyPrefix. The test measures calls, so it runs alone.
func TestClusterGrace_KeyPattern(t *testing.T) {
	c := startPatchedCluster(t)
	for _, s := range c.Servers {
		require.NoError(t, s.Client.ACLSetUser(t.Context(), "app", "on", ">secret", "~app:*", "&*", "+@all").Err())
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), Username: "app", Password: "secret"})
	managers := map[string]*redlock.Manager{
		"the URI":    openDefault(t, parse(t, "redis+cluster://app:secret@"+c.Replicas[0].Addr)),
		"the client": openDefault(t, borrow(t, client)),
	}
	requireNoPause := func(resource string) {
		for name, m := range managers {
			start := time.Now()
			require.NoError(t, cycle(t.Context(), m, resource))
			if took := time.Since(start); took >= 1500*time.Millisecond {
				t.Errorf("the first call for %q through %s took %v, want no grace period", resource, name, took)
			}
		}
	}

	requireNoPause("app:" + shardTags[0])
	time.Sleep(6 * time.Second) // a master that is met sooner passes for an old one, and no event ends that time
	requireNoPause("app:" + shardTags[1])
	requireNoPause("app:" + shardTags[2])
}

// Nor do they pause a process that was frozen after its first call, as a serverless function is. The test measures
// calls, so it runs alone.
func TestClusterGrace_FrozenProcess(t *testing.T) {
	p := startChild(t, processSpec{Addrs: []string{startPatchedCluster(t).URI()}})
	require.NoError(t, p.do(t, "cycle "+shardTags[0]).err())
	p.pause(t)
	time.Sleep(6 * time.Second) // a master that is met sooner passes for an old one, and no event ends that time
	p.resume(t)
	for _, tag := range shardTags[1:] {
		start := time.Now()
		require.NoError(t, p.do(t, "cycle "+tag).err())
		require.Between(t, "the first call for "+tag, time.Since(start), 0, 1500*time.Millisecond)
	}
}

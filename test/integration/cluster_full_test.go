//go:build full

package integration

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Redis 6.0 has no sharded Pub/Sub, but has every behavior.
func TestCluster_Redis60(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Redis60, servers.ClusterOptions{})
	deployment(func() []any { return []any{c.URI()} }).run(t)
}

// With Replicas, ASK is followed to a master that no slot map lists, because it has no slot yet.
func TestCluster_FirstSlot(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Redis60, servers.ClusterOptions{}) // which has no CLUSTER SHARDS
	var managers []*redlock.Manager
	for _, node := range []redlock.Node{parse(t, c.URI()), borrow(t, clusterClient(c))} {
		node.Replicas = 1
		managers = append(managers, open(t, node))
		require.NoError(t, managers[len(managers)-1].Ping(t.Context()))
	}
	target := c.AddShard(t)
	c.MigrateTo(t, "job", target)
	for _, m := range managers {
		lock := acquire(t, m, "job")
		if n := target.Client.DBSize(t.Context()).Val(); n != 1 {
			t.Errorf("the new master has %d keys", n)
		}
		require.NoError(t, lock.Unlock(t.Context()))
	}
}

// A member of a Valkey 9 cluster accepts SELECT, but a cluster client uses database 0. Another
// database is rejected, so that no lock is stored where its rivals do not look for it.
func TestCluster_Database(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Valkey9, servers.ClusterOptions{
		Member:     servers.Options{Config: []string{"cluster-databases 16"}},
		NoReplicas: true,
	})
	member := c.Master(t, t.Name())
	conn := member.Client.Conn()
	defer conn.Close()
	require.NoError(t, conn.Select(t.Context(), 3).Err())

	_, err := open(t, parse(t, member.URI()+"/3")).TryLock(t.Context(), t.Name())
	requirelock.ConfigError(t, err, "nodes[0].db", "cluster", "database 0")
}

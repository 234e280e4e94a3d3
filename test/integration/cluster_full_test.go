//go:build full

package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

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

// clusterACL is enough no expiryy behavior on a cluster. Only a migrating slot needs +asking.
const clusterACL = "resetchannels &redlock:* ~*Test* ~redlock:* " +
	"+set +get +getrange +del +pttl +pexpire +persist +exists +eval +evalsha +script|load +ping +info " +
	"+cluster|slots +asking +spublish +ssubscribe +sunsubscribe " +
	"+hget +hmget +hset +time +wait +scan +zadd +zrem +zrange +zrank +zscore +zcount"

// TLS and the credentials of a restricted user apply to all members, not only to the seed.
func TestCluster_TLSAndACL(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	c := servers.StartCluster(t, servers.Redis70, servers.ClusterOptions{Member: servers.Options{
		TLS:   &servers.TLS{CA: ca, Cert: ca.Server(t)},
		Users: []string{"locker on >secret " + clusterACL},
	}})
	for _, scheme := range []string{"rediss", "rediss+cluster"} {
		node := parse(t, scheme+"://locker:secret@"+c.Masters[0].Addr)
		node.TLSConfig = ca.Config(t)
		t.Run(scheme, deployment(func() []any { return []any{node} }).run)
	}
}

// A lock can be extended after the failover of a frozen master, which accepts connections and never replies.
func TestCluster_FrozenMaster(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Default, servers.ClusterOptions{})
	var locks []*redlock.Lock
	nodes := []redlock.Node{parse(t, c.Masters[0].URI())}
	for range 4 { // each loads its slot map from a random member, which may be the frozen one
		nodes = append(nodes, borrow(t, clusterClient(c)))
	}
	for i, node := range nodes {
		locks = append(locks, acquireRetrying(t, openDefault(t, node), fmt.Sprint(shardTags[0], i)))
	}
	require.Eventually(t, func() error {
		if c.Replicas[0].Client.DBSize(t.Context()).Val() != int64(len(locks)) {
			return errors.New("the replica lacks the locks")
		}
		return nil
	})
	c.Masters[0].Pause(t)
	c.DetectFailures(t)
	require.Eventually(t, func() error {
		var extensions errgroup.Group
		for _, lock := range locks {
			extensions.Go(func() error { return lock.Extend(t.Context(), time.Hour) })
		}
		return extensions.Wait()
	})
	for _, lock := range locks {
		require.Between(t, "PTTL", c.Replicas[0].Client.PTTL(t.Context(), lock.Resource()).Val(), longTTL, time.Hour)
	}
}

// Redis 7.0 goes on listing a master that has been replaced, as a shard without slots. By URI, that keeps no call
// from visiting all masters.
func TestCluster_ReplacedMaster(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Redis70, servers.ClusterOptions{})
	key := c.Key(t, c.Masters[0], "job")
	running := openDefault(t, parse(t, c.URI()))
	require.NoError(t, retryNoQuorum(t, running.Ping))

	c.Masters[0].Kill(t)
	restore := c.DetectFailures(t)
	c.AwaitMaster(t, key, c.Replicas[0])
	restore()
	acquireRetrying(t, running, key)
	for _, m := range []*redlock.Manager{running, openDefault(t, parse(t, c.URI()))} {
		require.Eventually(t, func() error {
			list, err := m.List(t.Context(), key)
			if err == nil && len(list.Locks) != 1 {
				return fmt.Errorf("List = %v, want one lock", list)
			}
			return err
		})
	}
}

package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The tests in this file have a client whose view of the servers is out of date.

// A ReadOnly cluster client gets no answer from a demoted master, which would serve its reads.
func TestStale_ReadOnlyCluster(t *testing.T) {
	onRedisAndValkey(t, func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{})
		old, promoted := c.Masters[0], c.Replicas[0]
		key := c.Key(t, old, t.Name())
		m := open(t, borrow(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ReadOnly: true})))
		wantLocked(t, m, key, false)

		// The old master cannot replicate from the new one.
		must(t, promoted.Client.Do(t.Context(), "ACL", "SETUSER", "default", "-psync", "-sync").Err())
		must(t, promoted.Client.Do(t.Context(), "CLUSTER", "FAILOVER", "TAKEOVER").Err())
		c.AwaitMaster(t, key, promoted)
		acquire(t, open(t, parse(t, c.URI())), key)
		wantLocked(t, m, key, true)
	})
}

// With Replicas, ASK is followed to a master that no slot map lists, because it has no slot yet.
func TestStale_FirstSlot(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Redis60, servers.ClusterOptions{}) // which has no CLUSTER SHARDS
	var managers []*redlock.Manager
	for _, node := range []redlock.Node{parse(t, c.URI()), borrow(t, clusterClient(c))} {
		node.Replicas = 1
		managers = append(managers, open(t, node))
		must(t, managers[len(managers)-1].Ping(t.Context()))
	}
	target := c.AddShard(t)
	c.MigrateTo(t, "job", target)
	for _, m := range managers {
		lock := acquire(t, m, "job")
		if n := target.Client.DBSize(t.Context()).Val(); n != 1 {
			t.Errorf("the new master has %d keys", n)
		}
		must(t, lock.Unlock(t.Context()))
	}
}

// A process can start beside a shard that the cluster has marked as failed, and its calls for that
// shard do not hold up the others.
func TestStale_FailedShard(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Redis80, servers.ClusterOptions{
		NoReplicas:  true,
		NodeTimeout: 2 * time.Second,
		Member:      servers.Options{Config: []string{"cluster-require-full-coverage no"}},
	})
	c.Masters[0].Pause(t)
	for _, master := range c.Masters[1:] {
		eventually(t, func() error {
			if !bytes.Contains([]byte(master.Client.ClusterNodes(t.Context()).Val()), []byte(",fail ")) {
				return errors.New("the master is not marked as failed")
			}
			return nil
		})
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()[1:]})
	for _, node := range []redlock.Node{parse(t, c.URI()), borrow(t, client)} {
		m := open(t, node)
		for range 5 {
			must(t, checkLiveShards(t.Context(), m))
		}
		wantText(t, cycle(t.Context(), m, shardTags[0]), "no working master")
	}
}

// A plain address may move from a server to a cluster, to another cluster, and back.
func TestStale_KindOfServer(t *testing.T) {
	t.Parallel()
	single := servers.StartN(t, servers.Redis80, 2, servers.Options{})
	options := servers.ClusterOptions{NoReplicas: true}
	stages := [][]*servers.Server{
		single[:1],
		servers.StartCluster(t, servers.Redis80, options).Servers,
		servers.StartCluster(t, servers.Redis80, options).Servers,
		single[1:],
	}
	var target atomic.Pointer[servers.Server]
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "locks.test:6379" {
			addr = target.Load().Addr
		} else if host, port, _ := net.SplitHostPort(addr); host == "locks.test" { // go-redis renames loopback members
			addr = net.JoinHostPort("127.0.0.1", port)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	m := open(t, redlock.Node{Host: "locks.test", Dialer: dial})
	target.Store(single[0])
	for i, stage := range stages {
		eventually(t, func() error { return cycle(t.Context(), m, "job", redlock.WithFence()) })
		if i+1 < len(stages) {
			target.Store(stages[i+1][0])
			for _, s := range stage {
				s.Kill(t)
			}
		}
	}
	if single[1].Client.Exists(t.Context(), "redlock:{fence}").Val() != 1 {
		t.Error("the last server has no fencing counter where a new manager looks for it")
	}
}

// A cluster with one member announces no host, which means the one that the client has used.
func TestStale_LoneMember(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Redis80, servers.Options{Config: []string{"cluster-enabled yes"}})
	must(t, s.Client.Do(t.Context(), "CLUSTER", "ADDSLOTSRANGE", 0, 16383).Err())
	name := net.JoinHostPort("locks.test", fmt.Sprint(s.Port))
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != name {
			t.Errorf("dialed %s, want %s", addr, name)
		}
		return new(net.Dialer).DialContext(ctx, network, s.Addr)
	}
	m := open(t, redlock.Node{Cluster: []string{name}, Dialer: dial})
	eventually(t, func() error { return cycle(t.Context(), m, "job") })
}

package integration

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A ReadOnly cluster client gets no answer from a demoted master, which would serve its reads.
func TestCluster_DemotedMaster(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.Flavors(), func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{})
		old, promoted := c.Masters[0], c.Replicas[0]
		key := c.Key(t, old, t.Name())
		m := open(t, borrow(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ReadOnly: true})))
		requirelock.Locked(t, m, key, false)

		// The old master cannot replicate from the new one.
		require.NoError(t, promoted.Client.Do(t.Context(), "ACL", "SETUSER", "default", "-psync", "-sync").Err())
		require.NoError(t, promoted.Client.Do(t.Context(), "CLUSTER", "FAILOVER", "TAKEOVER").Err())
		c.AwaitMaster(t, key, promoted)
		acquire(t, open(t, parse(t, c.URI())), key)
		requirelock.Locked(t, m, key, true)
	})
}

// A plain address may move from a server to a cluster, to another cluster, and back.
func TestCluster_AddressMoves(t *testing.T) {
	t.Parallel()
	single := servers.StartN(t, servers.Default, 2, servers.Options{})
	options := servers.ClusterOptions{NoReplicas: true}
	stages := [][]*servers.Server{
		single[:1],
		servers.StartCluster(t, servers.Default, options).Servers,
		servers.StartCluster(t, servers.Default, options).Servers,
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
	m := openDefault(t, redlock.Node{Host: "locks.test", Dialer: dial})
	target.Store(single[0])
	for i, stage := range stages {
		require.Eventually(t, func() error { return cycle(t.Context(), m, newResource(t), redlock.WithFence()) })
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

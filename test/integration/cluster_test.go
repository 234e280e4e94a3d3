package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A clusterCase is a subtest on a cluster that it shares with others.
type clusterCase struct {
	name string
	run  func(*testing.T, *servers.Cluster)
}

// onOneCluster runs the cases in order, because they read the cluster's counters or move its slots.
func onOneCluster(t *testing.T, cases []clusterCase) {
	t.Helper()
	onEachKind(t, servers.Flavors(), func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{})
		for _, test := range cases {
			t.Run(test.name, func(t *testing.T) { test.run(t, c) })
		}
	})
}

// Locks work on a cluster whose slots stay where they are.
func TestCluster_Stable(t *testing.T) {
	t.Parallel()
	onOneCluster(t, []clusterCase{
		{"NoBroadcast", testNoBroadcast},
		{"Redsync", testRedsync},
		{"RestartGuard", testRestartGuard},
		{"TwoMembers", testTwoMembers},
		{"DeadSeed", testDeadSeed},
		{"SilentSeed", testSilentSeed},
		{"SlowDial", testSlowDial},
		{"ScriptFlush", testScriptFlush},
		{"FirstRelease", testFirstRelease},
		{"NoReplicaReads", testNoReplicaReads},
	})
}

// A release notification does not leave its shard.
func testNoBroadcast(t *testing.T, c *servers.Cluster) {
	lock := acquire(t, open(t, parse(t, c.URI())), c.Key(t, c.Masters[0], t.Name()))
	result := startWaiter(t, open(t, borrow(t, clusterClient(c))), lock.Resource())
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, require.Receive(t, "the waiter", result))
	info, err := c.Masters[0].Client.ClusterInfo(t.Context()).Result()
	require.NoError(t, err)
	// CLUSTER INFO omits counters that are zero.
	if strings.Contains(info, "messages_publish_sent") || !strings.Contains(info, "messages_publishshard_sent") {
		t.Errorf("want only sharded messages on the cluster bus:\n%s", info)
	}
}

// This library and redsync exclude each other on the same cluster.
func testRedsync(t *testing.T, c *servers.Cluster) {
	client := clusterClient(c)
	m := open(t, borrow(t, client))
	mutex := redsync.New(goredis.NewPool(client)).NewMutex(t.Name(), redsync.WithExpiry(longTTL))
	require.NoError(t, mutex.TryLockContext(t.Context()))
	requirelock.Taken(t, m, t.Name())
	_, err := mutex.UnlockContext(t.Context())
	require.NoError(t, err)
	acquire(t, m, t.Name(), redlock.WithFence())
	if err := mutex.TryLockContext(t.Context()); !errors.As(err, new(*redsync.ErrTaken)) {
		t.Errorf("redsync returned %v, want ErrTaken", err)
	}
}

// The restart guard is rejected with the reason: by New, or else when the cluster is discovered.
func testRestartGuard(t *testing.T, c *servers.Cluster) {
	for _, node := range []redlock.Node{
		parse(t, c.URI()),
		parse(t, c.Masters[0].URI()),
		borrow(t, clusterClient(c)),
		borrow(t, interfaceClient{clusterClient(c)}),
	} {
		m, err := redlock.New(patient(redlock.Config{Nodes: []redlock.Node{node}, RestartGuard: longTTL}))
		if err == nil {
			err = cycle(t.Context(), m, t.Name())
			m.Close(t.Context())
		}
		require.ErrorAs[*redlock.ConfigError](t, err)
		require.ErrorContains(t, err, "guard", "cluster", "slot")
	}
}

// Two nodes that lead to one cluster never have two votes, and the error shows the remedy.
func testTwoMembers(t *testing.T, c *servers.Cluster) {
	for name, second := range map[string]redlock.Node{
		"master":  parse(t, c.Masters[1].URI()),
		"replica": parse(t, c.Replicas[2].URI()),
		"seed":    parse(t, "redis+cluster://"+c.Masters[1].Addr),
		"client":  borrow(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()[1:]})),
	} {
		t.Run(name, func(t *testing.T) {
			m := open(t, parse(t, c.Masters[0].URI()), second)
			require.ErrorContains(t, require.ErrorAs[*redlock.ConfigError](t, m.Ping(t.Context())), "redis+cluster://")
			require.ErrorIs(t, cycle(t.Context(), m, t.Name()), redlock.ErrNoQuorum)
			// Unlike SET NX, a read would succeed twice.
			lock := acquire(t, open(t, second), t.Name()+":held")
			_, err := m.Resume(t.Context(), lock.Resource(), lock.Token())
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
		})
	}
}

// One reachable seed is enough.
func testDeadSeed(t *testing.T, c *servers.Cluster) {
	dead := proxy.Start(t, c.Masters[0].Addr)
	dead.Down()
	for range 4 { // go-redis tries the seeds in random order
		m := open(t, parse(t, "redis+cluster://"+dead.Addr+","+c.Masters[1].Addr))
		require.NoError(t, cycle(t.Context(), m, t.Name()))
	}
}

// Seeds that never reply do not use up the time for connecting.
func testSilentSeed(t *testing.T, c *servers.Cluster) {
	node := parse(t, c.URI())
	var dials atomic.Int64
	node.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if dials.Add(1) <= 2 { // whichever seeds go-redis tries first
			select {
			case <-ctx.Done():
			case <-t.Context().Done(): // go-redis does not cancel a dial when its client closes
			}
			return nil, errors.New("the seed has not replied")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	hooks := redlock.Hooks{NodeDown: func(e redlock.NodeEvent) { t.Errorf("the node is down: %v", e.Err) }}
	m := openConfig(t, patient(redlock.Config{Nodes: []redlock.Node{node}}), redlock.WithHooks(hooks))
	require.NoError(t, cycle(t.Context(), m, t.Name()))
}

// A seed that is no master and the master each get the whole time for connecting.
func testSlowDial(t *testing.T, c *servers.Cluster) {
	node := parse(t, "redis+cluster://"+c.Replicas[0].Addr)
	node.ConnectTimeout = time.Second
	node.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		time.Sleep(550 * time.Millisecond) // the delay is the input
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	m := openDefault(t, node)
	require.Eventually(t, func() error { return m.Ping(t.Context()) })
}

// No call fails because a master has lost its script cache.
func testScriptFlush(t *testing.T, c *servers.Cluster) {
	m := open(t, parse(t, c.URI()))
	for range 2 {
		require.NoError(t, cycle(t.Context(), m, t.Name(), redlock.WithFence()))
		require.NoError(t, c.Master(t, t.Name()).Client.ScriptFlush(t.Context()).Err())
	}
}

// The release of a caller-chosen token may not be retried, so its first use on a master must not depend
// on the scripts that the handshake has found on another.
func testFirstRelease(t *testing.T, c *servers.Cluster) {
	for _, master := range c.Masters {
		_ = open(t, redlock.Client(master.Client)).Ping(t.Context()) // loads the scripts
	}
	lock := acquire(t, open(t, parse(t, c.URI())), t.Name(), redlock.WithToken("given"))
	master := c.Master(t, t.Name()).Client
	require.NoError(t, master.ScriptFlush(t.Context()).Err())
	require.NoError(t, master.ConfigResetStat(t.Context()).Err())
	require.NoError(t, lock.Unlock(t.Context()))
	require.Equal(t, "EXISTS", master.Exists(t.Context(), t.Name()).Val(), 0)
	stats, err := master.Info(t.Context(), "errorstats").Result()
	require.NoError(t, err)
	if strings.Contains(stats, "NOSCRIPT") {
		t.Errorf("the release was refused first: %s", stats)
	}
}

// Reads go to the master even if the client prefers replicas, whose data can be stale.
func testNoReplicaReads(t *testing.T, c *servers.Cluster) {
	key := c.Key(t, c.Masters[0], t.Name())
	// CLUSTER SLOTS omits a new replica for several seconds, so supply the first shard.
	slots := func(context.Context) ([]redis.ClusterSlot, error) {
		shard := []redis.ClusterNode{{Addr: c.Masters[0].Addr}, {Addr: c.Replicas[0].Addr}}
		return []redis.ClusterSlot{{End: 16383, Nodes: shard}}, nil
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ReadOnly: true, ClusterSlots: slots})
	replica := c.Replicas[0].Client
	require.NoError(t, replica.ConfigResetStat(t.Context()).Err())
	for _, node := range []redlock.Node{borrow(t, client), redlock.Client(interfaceClient{client})} {
		m := open(t, node)
		lock := acquire(t, m, key)
		requirelock.Locked(t, m, key, true)
		_, err := lock.IsHeld(t.Context())
		require.NoError(t, err)
		require.NoError(t, lock.Unlock(t.Context()))
	}
	stats, err := replica.Info(t.Context(), "commandstats").Result()
	require.NoError(t, err)
	if reads := regexp.MustCompile(`cmdstat_(get|exists|pttl).*`).FindAllString(stats, -1); reads != nil {
		t.Errorf("the replica received reads: %q", reads)
	}
}

// A cluster with one member announces no host, which means the one that the client has used.
func TestCluster_LoneMember(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{Config: []string{"cluster-enabled yes"}})
	require.NoError(t, s.Client.Do(t.Context(), "CLUSTER", "ADDSLOTSRANGE", 0, 16383).Err())
	name := net.JoinHostPort("locks.test", fmt.Sprint(s.Port))
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != name {
			t.Errorf("dialed %s, want %s", addr, name)
		}
		return new(net.Dialer).DialContext(ctx, network, s.Addr)
	}
	m := open(t, redlock.Node{Cluster: []string{name}, Dialer: dial})
	require.Eventually(t, func() error { return cycle(t.Context(), m, "job") })
}

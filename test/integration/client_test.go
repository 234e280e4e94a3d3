package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// If half of the connections in a client's pool are silently dead, calls fail only with ErrNoQuorum,
// succeed again, and leave no keys.
func TestClient_HalfDeadPool(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	for i, p := range q.proxies {
		client := redis.NewClient(&redis.Options{Addr: p.Addr, ReadTimeout: 500 * time.Millisecond})
		defer client.Close()
		q.nodes[i] = redlock.Client(client)
		var conns []*redis.Conn
		for n := range 6 {
			conns = append(conns, client.WithTimeout(require.Deadline).Conn())
			require.NoError(t, conns[n].Ping(t.Context()).Err())
			if n == 2 {
				p.Silence()
			}
		}
		for _, conn := range conns {
			require.NoError(t, conn.Close()) // back to the pool
		}
	}
	// A release on a dead connection is never confirmed, so Close waits for the TTL.
	m := q.open(t, redlock.Config{NodeTimeout: time.Second, TTL: 5 * time.Second})
	var tried []string
	for range 6 {
		require.Eventually(t, func() error {
			tried = append(tried, newResource(t))
			err := cycle(t.Context(), m, tried[len(tried)-1])
			if err != nil && !errors.Is(err, redlock.ErrExpired) {
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.NotErrorIs(t, err, redlock.ErrTaken)
			}
			return err
		})
	}
	for _, resource := range tried {
		q.wantFree(t, resource)
	}
}

// An occasional lock costs two commands and the two of the check, on a connection that the client already has.
func TestClient_OccasionalLock(t *testing.T) {
	t.Parallel()
	p := proxy.Start(t, servers.Start(t, servers.Default, servers.Options{}).Addr)
	client := redis.NewClient(&redis.Options{Addr: p.Addr})
	m := openDefault(t, borrow(t, client))
	require.Eventually(t, func() error { return cycle(t.Context(), m, "job") })

	var sent atomic.Int64
	p.Handle(func(message proxy.Message) proxy.Action {
		if message.Direction == proxy.ToServer {
			sent.Add(int64(len(message.Raw)))
		}
		return proxy.Pass
	})
	require.Eventually(t, func() error { // a slow reply can cause a health check
		sent.Store(0)
		before := len(p.Commands())
		time.Sleep(2 * time.Second) // the idle period is the input
		if err := cycle(t.Context(), m, "job"); err != nil {
			return err
		}
		// A new connection would add HELLO.
		if commands := p.Commands()[before:]; len(commands) != 4 || sent.Load() > 400 {
			return fmt.Errorf("sent %q in %d bytes, want 4 commands and at most 400 bytes", commands, sent.Load())
		}
		return nil
	})
}

// Neither a held lock nor a waiter occupies the client's only connection.
func TestClient_PoolSizeOne(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{})
	client := redis.NewClient(&redis.Options{Addr: s.Addr, PoolSize: 1, PipelinePoolSize: -1}) // one pool for everything
	node := borrow(t, client)
	wantIdle := func() {
		t.Helper()
		require.Eventually(t, func() error { // a waiter's poll may be in flight
			if stats := client.PoolStats(); stats.IdleConns != stats.TotalConns {
				return fmt.Errorf("%d of %d connections are idle", stats.IdleConns, stats.TotalConns)
			}
			return nil
		})
		require.NoError(t, client.Ping(t.Context()).Err())
	}
	lock := acquire(t, open(t, node), "job")
	wantIdle()
	result := startWaiter(t, open(t, node), "job")
	wantIdle()
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, require.Receive(t, "the waiter", result))
}

// A router is a hook that sends new connections to its current target.
type router struct {
	target atomic.Pointer[servers.Server]
}

func (r *router) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return next(ctx, network, r.target.Load().Addr)
	}
}

func (*router) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (*router) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// routedClient returns a client that can reach s only through its DialHook.
func routedClient(t *testing.T, s *servers.Server) (redlock.Node, *router) {
	closed := proxy.Start(t, s.Addr)
	closed.Down()
	r := &router{}
	r.target.Store(s)
	client := redis.NewClient(&redis.Options{
		Addr: closed.Addr, PoolSize: 100, PipelinePoolSize: 100, ReadTimeout: require.Deadline,
	})
	client.AddHook(r)
	return borrow(t, client), r
}

// Commands and subscriptions use the client's DialHook.
func TestClient_DialHook(t *testing.T) {
	t.Parallel()
	node, _ := routedClient(t, servers.Start(t, servers.Default, servers.Options{}))
	testWaiting(t, func() []any { return []any{node} })
}

// The node leaves a demoted master without a write by the application.
func TestClient_DemotedMaster(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{"command": nil, "script": {redlock.WithFence()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := servers.StartN(t, servers.Default, 2, servers.Options{})
			node, r := routedClient(t, s[0])
			m := open(t, node)
			require.NoError(t, cycle(t.Context(), m, "job", opts...))
			fillPool(t, node.Client.(*redis.Client))
			r.target.Store(s[1])
			require.NoError(t, s[0].Client.Do(t.Context(), "REPLICAOF", loopback.Host, s[1].Port).Err())
			// The manager has to drop 100 connections to the old master.
			lock, err := m.Lock(t.Context(), "job", append(opts, redlock.WithWait(require.Deadline))...)
			require.NoError(t, err)
			require.Equal(t, "EXISTS on the new master", s[1].Client.Exists(t.Context(), lock.Resource()).Val(), 1)
		})
	}
}

// fillPool leaves the client with as many idle connections as a busy application does.
func fillPool(t *testing.T, client *redis.Client) {
	var callers sync.WaitGroup
	for range client.Options().PoolSize {
		callers.Go(func() {
			pipe := client.Pipeline()
			pipe.BLPop(t.Context(), time.Second, "empty")
			if _, err := pipe.Exec(t.Context()); !errors.Is(err, redis.Nil) {
				t.Errorf("BLPOP: %v", err)
			}
		})
	}
	callers.Wait()
}

// An acquire whose reply is lost is not resent by go-redis, and its key is released.
func TestClient_LostReply(t *testing.T) {
	t.Parallel()
	p := proxy.Start(t, servers.Start(t, servers.Default, servers.Options{}).Addr)
	m := openDefault(t, borrow(t, redis.NewClient(&redis.Options{Addr: p.Addr})))
	checkLostReply(t, m, p, "job")
}

// checkLostReply resets the connection through p after the server has executed an acquire.
func checkLostReply(t *testing.T, m *redlock.Manager, p *proxy.Proxy, resource string) {
	t.Helper()
	require.Eventually(t, func() error { return cycle(t.Context(), m, resource) })
	const ttl = 2 * longTTL // identifies the acquire
	var lost atomic.Bool
	var acquire string
	p.Handle(func(message proxy.Message) proxy.Action {
		if slices.Contains(message.Args, fmt.Sprint(ttl.Milliseconds())) {
			if string(message.Raw) == acquire {
				t.Errorf("%q was sent twice", message.Args)
			}
			acquire = string(message.Raw)
		}
		if lost.Load() || message.Direction == proxy.ToServer {
			return proxy.Pass
		}
		switch message.Name {
		case "ASKING":
			return proxy.Drop
		case "SET", "EVAL", "EVALSHA":
			lost.Store(acquire != "")
			return proxy.Reset
		}
		return proxy.Pass
	})
	// TryLock may succeed with a second attempt, which has another token.
	if err := cycle(t.Context(), m, resource, redlock.WithTTL(ttl)); err != nil {
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
	}
	if !lost.Load() {
		t.Fatal("the proxy saw no acquire")
	}
	require.Eventually(t, func() error { return cycle(t.Context(), m, resource) })
}

// A cluster client that shards over standalone servers cannot send WAIT to the server of a key.
func TestClient_ShardedWithReplicas(t *testing.T) {
	t.Parallel()
	all := servers.StartN(t, servers.Default, 2, servers.Options{})
	node := borrow(t, redis.NewClusterClient(&redis.ClusterOptions{
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{
				{Start: 0, End: 8191, Nodes: []redis.ClusterNode{{Addr: all[0].Addr}}},
				{Start: 8192, End: 16383, Nodes: []redis.ClusterNode{{Addr: all[1].Addr}}},
			}, nil
		},
	}))
	node.Replicas = 1
	err := cycle(t.Context(), open(t, node), "job")
	requirelock.ConfigError(t, err, "nodes[0].replicas")
}

// A pool that is full makes locks wait. It does not take the node down.
func TestClient_FullPool(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{})
	m := open(t, borrow(t, redis.NewClient(&redis.Options{Addr: s.Addr, MaxActiveConns: 2, PipelinePoolSize: -1})))
	var failed atomic.Int64
	var callers sync.WaitGroup
	for i := range 24 {
		callers.Go(func() {
			for range 20 {
				if cycle(t.Context(), m, fmt.Sprint("job-", i)) != nil {
					failed.Add(1)
				}
			}
		})
	}
	callers.Wait()
	if n := failed.Load(); n > 0 {
		t.Errorf("%d of 480 locks failed", n)
	}
}

// A client that switches between independent databases is refused, also inside a wrapper.
func TestClient_MultiDB(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{})
	client, err := redis.NewMultiDBClient(t.Context(), &redis.MultiDBOptions{
		Clients: []redis.MultiDBClientConfig{{Options: &redis.Options{Addr: s.Addr}}},
	})
	require.NoError(t, err)
	defer client.Close()
	for _, given := range []redis.UniversalClient{client, interfaceClient{client}} {
		_, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(given)}})
		require.ErrorAs[*redlock.ConfigError](t, err)
		require.ErrorContains(t, err, "MultiDBClient")
	}
}

// Both failover clients follow Sentinel to the new master, where a replicated lock is still held.
func TestClient_SentinelFailover(t *testing.T) {
	t.Parallel()
	b := &testbed{
		sentinels: servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Masters: []string{sentinelMaster}}),
	}
	var locks []*redlock.Lock
	for _, name := range []string{"failover-client", "failover-cluster-client"} {
		locks = append(locks, acquireRetrying(t, openDefault(t, b.deployments()[name].withReplicas(t, 1)...), name))
	}
	group := b.sentinels.Groups[0]
	group.Failover(t)
	for _, lock := range locks {
		require.Eventually(t, func() error { return lock.Extend(t.Context(), 2*longTTL) })
		if ttl := group.Master(t).Client.PTTL(t.Context(), lock.Resource()).Val(); ttl <= longTTL {
			t.Errorf("%s: the TTL on the new master is %v", lock.Resource(), ttl)
		}
	}
}

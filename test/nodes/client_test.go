package nodes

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

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// An occasional lock costs two commands on a connection that the client already has.
func TestClient_OccasionalLock(t *testing.T) {
	t.Parallel()
	p := proxy.Start(t, servers.Start(t, servers.Redis80, servers.Options{}).Addr)
	client := redis.NewClient(&redis.Options{Addr: p.Addr})
	m := open(t, borrow(t, client))
	must(t, cycle(t.Context(), m, "job"))

	var sent, received atomic.Int64
	p.Handle(func(message proxy.Message) proxy.Action {
		if message.Direction == proxy.ToServer {
			sent.Add(int64(len(message.Raw)))
		} else {
			received.Add(int64(len(message.Raw)))
		}
		return proxy.Pass
	})
	before := len(p.Commands())
	dials := p.Count("HELLO")
	time.Sleep(2 * time.Second) // the idle period is the input
	must(t, cycle(t.Context(), m, "job"))

	commands := p.Commands()[before:]
	dials = p.Count("HELLO") - dials
	t.Logf("%d new connections, commands %q, %d bytes sent, %d received", dials, commands, sent.Load(), received.Load())
	if dials != 0 || len(commands) != 2 || sent.Load() > 400 {
		t.Error("want no new connection, 2 commands and at most 400 bytes sent")
	}
}

// Neither a held lock nor a waiter occupies the client's only connection.
func TestClient_PoolSizeOne(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Redis80, servers.Options{})
	client := redis.NewClient(&redis.Options{Addr: s.Addr, PoolSize: 1, PipelinePoolSize: -1}) // one pool for everything
	node := borrow(t, client)
	wantIdle := func() {
		t.Helper()
		eventually(t, func() error { // a waiter's poll may be in flight
			if stats := client.PoolStats(); stats.IdleConns != stats.TotalConns {
				return fmt.Errorf("%d of %d connections are idle", stats.IdleConns, stats.TotalConns)
			}
			return nil
		})
		must(t, client.Ping(t.Context()).Err())
	}
	lock := acquire(t, open(t, node), "job")
	wantIdle()
	result := startWaiter(t, open(t, node), "job")
	wantIdle()
	must(t, lock.Unlock(t.Context()))
	must(t, receive(t, result, "the waiter"))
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
	client := redis.NewClient(&redis.Options{Addr: closed.Addr, PoolSize: 100, PipelinePoolSize: 100})
	client.AddHook(r)
	return borrow(t, client), r
}

// Commands and subscriptions use the client's DialHook.
func TestClient_DialHook(t *testing.T) {
	t.Parallel()
	node, _ := routedClient(t, servers.Start(t, servers.Redis80, servers.Options{}))
	testWaiting(t, func() []any { return []any{node} })
}

// The node leaves a demoted master without a write by the application.
func TestClient_DemotedMaster(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{"command": nil, "script": {redlock.WithFence()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := servers.StartN(t, servers.Redis80, 2, servers.Options{})
			node, r := routedClient(t, s[0])
			m := open(t, node)
			must(t, cycle(t.Context(), m, "job", opts...))
			fillPool(t, node.Client.(*redis.Client))
			r.target.Store(s[1])
			must(t, s[0].Client.Do(t.Context(), "REPLICAOF", loopback.Host, s[1].Port).Err())
			_, err := m.Lock(t.Context(), "job", append(opts, redlock.WithWait(patience))...) // it drops 100 connections
			must(t, err)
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

// Both failover clients follow Sentinel to the new master, where a replicated lock is still held.
func TestClient_SentinelFailover(t *testing.T) {
	t.Parallel()
	b := &testbed{
		sentinels: servers.StartSentinels(t, servers.Redis80, servers.SentinelOptions{Masters: []string{sentinelMaster}}),
	}
	var locks []*redlock.Lock
	for _, name := range []string{"failover-client", "failover-cluster-client"} {
		locks = append(locks, acquire(t, b.deployments()[name].openWithReplicas(t, 1), name))
	}
	group := b.sentinels.Groups[0]
	group.Failover(t)
	for _, lock := range locks {
		eventually(t, func() error { return lock.Extend(t.Context(), 2*longTTL) })
		if ttl := group.Master(t).Client.PTTL(t.Context(), lock.Resource()).Val(); ttl <= longTTL {
			t.Errorf("%s: the TTL on the new master is %v", lock.Resource(), ttl)
		}
	}
}

// An acquire whose reply is lost is not resent by go-redis, and its key is released.
func TestClient_LostReply(t *testing.T) {
	t.Parallel()
	p := proxy.Start(t, servers.Start(t, servers.Redis80, servers.Options{}).Addr)
	m := open(t, borrow(t, redis.NewClient(&redis.Options{Addr: p.Addr})))
	checkLostReply(t, m, p, "job")
}

// checkLostReply resets the connection through p after the server has executed an acquire.
func checkLostReply(t *testing.T, m *redlock.Manager, p *proxy.Proxy, resource string) {
	t.Helper()
	must(t, cycle(t.Context(), m, resource))
	var lost atomic.Bool
	var acquire string
	p.Handle(func(message proxy.Message) proxy.Action {
		if slices.Contains(message.Args, fmt.Sprint(longTTL.Milliseconds())) {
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
	if err := cycle(t.Context(), m, resource, redlock.WithTTL(longTTL)); err != nil {
		wantErr(t, err, redlock.ErrNoQuorum)
	}
	if !lost.Load() {
		t.Fatal("the proxy saw no acquire")
	}
	eventually(t, func() error { return cycle(t.Context(), m, resource) })
}

// A cluster client that shards over standalone servers cannot send WAIT to the server of a key.
func TestClient_ShardedWithReplicas(t *testing.T) {
	t.Parallel()
	all := servers.StartN(t, servers.Redis80, 2, servers.Options{})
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
	if bad, ok := errors.AsType[*redlock.ConfigError](err); !ok || bad.Field != "nodes[0].replicas" {
		t.Errorf("error = %v, want one about replicas", err)
	}
}

// A pool that is full makes locks wait. It does not take the node down.
func TestClient_FullPool(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Redis80, servers.Options{})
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
	s := servers.Start(t, servers.Redis80, servers.Options{})
	client, err := redis.NewMultiDBClient(t.Context(), &redis.MultiDBOptions{
		Clients: []redis.MultiDBClientConfig{{Options: &redis.Options{Addr: s.Addr}}},
	})
	must(t, err)
	defer client.Close()
	for _, given := range []redis.UniversalClient{client, interfaceClient{client}} {
		_, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(given)}})
		wantConfigError(t, err, "MultiDBClient")
	}
}

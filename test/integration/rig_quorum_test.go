package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-multierror"
	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A quorum is a set of servers with a proxy in front of each.
type quorum struct {
	servers []*servers.Server
	proxies []*proxy.Proxy
	nodes   []redlock.Node // they lead to the proxies; a test may change them
}

func newQuorum(t testing.TB, running []*servers.Server) *quorum {
	t.Helper()
	q := &quorum{servers: slices.Clone(running)}
	for _, s := range running {
		p := proxy.Start(t, s.Addr)
		q.proxies = append(q.proxies, p)
		q.nodes = append(q.nodes, redlock.Addr("127.0.0.1", p.Port))
	}
	return q
}

// open returns a patient manager that has not connected yet, by default for the nodes of q.
// When the test ends, the network is restored, and Close must succeed.
func (q *quorum) open(t testing.TB, cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	t.Helper()
	if cfg.Nodes == nil {
		cfg.Nodes = q.nodes
	}
	m := openConfig(t, patient(cfg), opts...)
	t.Cleanup(func() {
		q.restore(t)
		closeManager(t, m)
	})
	return m
}

// manager is like open, but returns when every node votes.
func (q *quorum) manager(t testing.TB, cfg redlock.Config) *redlock.Manager {
	t.Helper()
	var voting atomic.Int32
	m := q.open(t, cfg, redlock.WithHooks(redlock.Hooks{
		NodeUp: func(redlock.NodeEvent) { voting.Add(1) },
		NodeDown: func(e redlock.NodeEvent) {
			if e.Duration > 0 { // it has voted
				voting.Add(-1)
			}
		},
	}))
	nodes := cfg.Nodes
	if nodes == nil {
		nodes = q.nodes
	}
	require.Eventually(t, func() error {
		err := m.Ping(t.Context())
		if n := int(voting.Load()); n < len(nodes) {
			err = errors.Join(err, fmt.Errorf("%d of %d nodes vote", n, len(nodes)))
		}
		return err
	})
	return m
}

// lock acquires a new resource, and returns when every server has its key.
func (q *quorum) lock(t testing.TB, m *redlock.Manager, opts ...redlock.LockOption) *redlock.Lock {
	t.Helper()
	lock := acquire(t, m, newResource(t), opts...)
	q.wantEverywhere(t, lock.Resource(), lock.Token())
	return lock
}

// put writes value at key on the nodes, as another client would. The key is deleted with the test.
func (q *quorum) put(t testing.TB, key, value string, ttl time.Duration, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		require.NoError(t, q.servers[i].Client.Set(t.Context(), key, value, ttl).Err())
		t.Cleanup(func() { q.servers[i].Client.Del(context.Background(), key) })
	}
}

// drop deletes key on the nodes, as another client would.
func (q *quorum) drop(t testing.TB, key string, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		require.NoError(t, q.servers[i].Client.Del(t.Context(), key).Err())
	}
}

// cut resets the connections to the nodes, and refuses new ones until restore.
func (q *quorum) cut(nodes ...int) {
	for _, i := range nodes {
		q.proxies[i].Down()
	}
}

// hold delays, until restore, the commands whose name starts with name, or their replies, and
// all that follows on their connection. The channel is closed when each of the nodes has held one.
func (q *quorum) hold(way proxy.Direction, name string, nodes ...int) <-chan struct{} {
	var missing atomic.Int32
	missing.Store(int32(len(nodes)))
	all := make(chan struct{})
	for _, i := range nodes {
		held := false // a proxy calls its rule for one message at a time
		q.proxies[i].Handle(func(m proxy.Message) proxy.Action {
			if m.Direction != way || !strings.HasPrefix(m.Name, name) {
				return proxy.Pass
			}
			if !held && missing.Add(-1) == 0 {
				close(all)
			}
			held = true
			return proxy.Hold
		})
	}
	return all
}

// restore ends all network faults, and delivers the held messages.
func (q *quorum) restore(t testing.TB) {
	t.Helper()
	for _, p := range q.proxies {
		p.Handle(nil)
		p.Delay(proxy.ToServer, 0)
		p.Delay(proxy.ToClient, 0)
		p.Release()
		p.Up(t)
	}
}

// pttl returns the PTTL of key on one server.
func (q *quorum) pttl(t testing.TB, key string, node int) time.Duration {
	t.Helper()
	ttl, err := q.servers[node].Client.PTTL(t.Context(), key).Result()
	require.NoError(t, err)
	return ttl
}

// awaitSubscriber returns when every server has a subscriber for the release of resource.
func (q *quorum) awaitSubscriber(t testing.TB, resource string) {
	t.Helper()
	channel := "redlock:released:0:" + resource
	require.Eventually(t, func() error {
		for _, s := range q.servers {
			if n, err := s.Client.PubSubNumSub(t.Context(), channel).Result(); err != nil || n[channel] == 0 {
				return fmt.Errorf("%s has no subscriber (%v)", s.Addr, err)
			}
		}
		return nil
	})
}

// wantVotes returns when each of the nodes has stored a new lock of m.
func (q *quorum) wantVotes(t testing.TB, m *redlock.Manager, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		require.Eventually(t, func() error {
			lock, err := m.TryLock(t.Context(), newResource(t))
			if err != nil {
				return err
			}
			defer lock.Unlock(t.Context())
			// TryLock returns with the majority, so the request to this node may be in flight.
			var value string
			for delay := time.Millisecond; delay < 200*time.Millisecond; delay *= 2 {
				value, err = q.servers[i].Client.Get(t.Context(), lock.Resource()).Result()
				if value == lock.Token() {
					return nil
				}
				time.Sleep(delay)
			}
			return fmt.Errorf("node %d does not vote: GET = %q, %v", i, value, err)
		})
	}
}

// lockRetrying is lock for a manager with a short timeout.
func (q *quorum) lockRetrying(t testing.TB, m *redlock.Manager, opts ...redlock.LockOption) *redlock.Lock {
	t.Helper()
	lock := acquireRetrying(t, m, newResource(t), opts...)
	q.repair(t, lock)
	return lock
}

// expire sets the TTL of key on the nodes.
func (q *quorum) expire(t testing.TB, key string, ttl time.Duration, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		require.NoError(t, q.servers[i].Client.PExpire(t.Context(), key, ttl).Err())
	}
}

// want returns when the servers store these values at key, in order. "" is no key.
func (q *quorum) want(t testing.TB, key string, values ...string) {
	t.Helper()
	require.Eventually(t, func() error { return q.check(t, key, values) })
}

func (q *quorum) check(t testing.TB, key string, want []string) error {
	got := make([]string, len(q.servers))
	for i, s := range q.servers {
		value, err := s.Client.Get(t.Context(), key).Result()
		if err != nil && !errors.Is(err, redis.Nil) {
			return fmt.Errorf("GET %q on %s: %w", key, s.Addr, err)
		}
		got[i] = value
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("GET %q = %q, want %q", key, got, want)
	}
	return nil
}

// wantEverywhere returns when every server stores value at key.
func (q *quorum) wantEverywhere(t testing.TB, key, value string) {
	t.Helper()
	q.want(t, key, slices.Repeat([]string{value}, len(q.servers))...)
}

// wantFree returns when no server has key.
func (q *quorum) wantFree(t testing.TB, key string) {
	t.Helper()
	q.wantEverywhere(t, key, "")
}

// wantFailedNodes requires that err is a multierror with a NodeError for exactly these nodes.
func (q *quorum) wantFailedNodes(t testing.TB, err error, nodes ...int) {
	t.Helper()
	all := require.ErrorAs[*multierror.Error](t, err)
	if len(all.Errors) != len(nodes) {
		t.Fatalf("error = %v, want one for each of the nodes %v", err, nodes)
	}
	for i, node := range nodes {
		name := q.nodes[node].String()
		require.Equal(t, "NodeError.Node", require.ErrorAs[*redlock.NodeError](t, all.Errors[i]).Node, name)
		require.ErrorContains(t, err, name)
	}
}

// repair extends lock until every server has its key, which a request that timed out may have missed.
func (q *quorum) repair(t testing.TB, lock *redlock.Lock) {
	t.Helper()
	require.Eventually(t, func() error {
		err := q.check(t, lock.Resource(), slices.Repeat([]string{lock.Token()}, len(q.servers)))
		if err != nil {
			err = errors.Join(err, lock.Extend(t.Context(), 0))
		}
		return err
	})
}

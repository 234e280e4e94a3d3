//go:build full

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A sentinelLink is the Dialer of a failover client that never receives +switch-master.
type sentinelLink struct {
	sentinels []string
	chosen    atomic.Value // a string: the Sentinel that the client has last subscribed to
	cut       atomic.Value // a string: the Sentinel that no request reaches
	down      atomic.Bool  // every request to a Sentinel fails
	tried     sync.Map     // the Sentinels that a request was sent to while down was set

	mu    sync.Mutex
	conns []*sentinelConn // guarded by mu
}

type sentinelConn struct {
	net.Conn
	link    *sentinelLink
	addr    string
	dropped atomic.Bool
}

func (l *sentinelLink) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil || !slices.Contains(l.sentinels, addr) {
		return conn, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, &sentinelConn{Conn: conn, link: l, addr: addr})
	return l.conns[len(l.conns)-1], nil
}

// drop silently drops the open connections to the Sentinels, as a NAT does.
func (l *sentinelLink) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.dropped.Store(true)
	}
}

func (c *sentinelConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("+switch-master")) {
		c.link.chosen.Store(c.addr)
		return len(p), nil
	}
	if c.link.down.Load() {
		c.link.tried.Store(c.addr, true)
		return 0, syscall.ECONNRESET
	}
	if c.dropped.Load() || c.link.cut.Load() == c.addr {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// A failover client that misses +switch-master gets no grant from the old master, which stays one.
// TestSentinel_OldMaster in package redlock bounds the time that this takes.
//
// The test runs alone, because a call waits at most 250ms for a Sentinel, whatever the settings.
func TestClient_MissedSwitch(t *testing.T) {
	b := &testbed{
		sentinels: servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Masters: []string{sentinelMaster}}),
	}
	type follower struct {
		*redlock.Manager
		link *sentinelLink
	}
	// start returns a manager for each kind of failover client. A timeout of 0 means the default.
	start := func(timeout time.Duration) (followers []follower) {
		for _, newClient := range []func(*redis.FailoverOptions) redis.UniversalClient{
			func(o *redis.FailoverOptions) redis.UniversalClient { return redis.NewFailoverClient(o) },
			func(o *redis.FailoverOptions) redis.UniversalClient { return redis.NewFailoverClusterClient(o) },
		} {
			link := &sentinelLink{sentinels: b.sentinels.Addrs()}
			options := b.failoverOptions()
			options.Dialer = link.dial
			options.DialTimeout = timeout
			options.ReadTimeout = timeout
			node := borrow(t, newClient(options))
			node.ConnectTimeout = timeout * 4 / 5 // as by default, it is the shortest
			m := openDefault(t, node)
			require.Eventually(t, func() error { return cycle(t.Context(), m, newResource(t)) })
			followers = append(followers, follower{m, link})
		}
		return followers
	}
	deaf, dropped, cutOff := start(0), start(0), start(500*time.Millisecond)
	for _, f := range cutOff {
		f.link.cut.Store(f.link.chosen.Load())
	}

	group := b.sentinels.Groups[0]
	old := group.Master(t)
	denyDemotion := []any{"ACL", "SETUSER", "default", "-slaveof", "-replicaof", "-client|kill"}
	require.NoError(t, old.Client.Do(t.Context(), denyDemotion...).Err())
	group.Failover(t)
	acquire(t, open(t, b.sentinel()), "job")
	for _, f := range dropped {
		f.link.drop()
	}
	time.Sleep(1500 * time.Millisecond) // the longest time for which a view of the master is trusted

	t.Run("deaf", func(t *testing.T) {
		for _, f := range deaf {
			requirelock.Taken(t, f.Manager, "job")
		}
	})
	findsHolder := func(f follower) error {
		if locked, err := f.IsLocked(t.Context(), "job"); err != nil || locked {
			return err
		}
		return errors.New("the old master has replied")
	}
	t.Run("dropped connections", func(t *testing.T) {
		for _, f := range dropped {
			require.Eventually(t, func() error { return findsHolder(f) })
		}
	})
	t.Run("silent Sentinel", func(t *testing.T) {
		for _, f := range cutOff {
			require.Eventually(t, func() error { return findsHolder(f) })
		}
	})
	if role := old.Client.Do(t.Context(), "ROLE").Val(); fmt.Sprint(role)[:7] != "[master" {
		t.Errorf("setup: the old master's role is %v", role)
	}
}

// A query during an outage of the Sentinels does not leave the application's client without its
// subscription, although the manager is idle afterwards.
func TestClient_SentinelsReturn(t *testing.T) {
	t.Parallel()
	b := &testbed{
		sentinels: servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Masters: []string{sentinelMaster}}),
	}
	link := &sentinelLink{sentinels: b.sentinels.Addrs()}
	options := b.failoverOptions()
	options.Dialer = link.dial
	options.MaxRetries = -1 // so that the query fails at once
	m := openDefault(t, borrow(t, redis.NewFailoverClient(options)))
	require.Eventually(t, func() error { return cycle(t.Context(), m, newResource(t)) })

	link.down.Store(true)
	require.Eventually(t, func() error {
		_ = cycle(t.Context(), m, newResource(t))
		for _, sentinel := range link.sentinels {
			if _, tried := link.tried.Load(sentinel); !tried {
				return errors.New("the client has not given up its Sentinel")
			}
		}
		return nil
	})
	link.chosen.Store("")
	link.down.Store(false)
	require.Eventually(t, func() error {
		if link.chosen.Load() == "" {
			return errors.New("the client has not subscribed again")
		}
		return nil
	})
}

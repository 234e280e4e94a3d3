package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// sockets counts the open connections and the written bytes of its dial method.
type sockets struct{ open, written atomic.Int64 }

func (s *sockets) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	s.open.Add(1)
	return &countedConn{Conn: conn, sockets: s}, nil
}

type countedConn struct {
	net.Conn
	sockets *sockets
	closed  atomic.Bool
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.sockets.written.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		c.sockets.open.Add(-1)
	}
	return c.Conn.Close()
}

// usePerRequest creates n managers, acquires one lock with each, and then passes it to done.
func usePerRequest(t *testing.T, n int, node redlock.Node, done func(*redlock.Manager) error) {
	t.Helper()
	var calls atomic.Int64
	var requests errgroup.Group
	requests.SetLimit(4)
	for i := range n {
		requests.Go(func() error {
			m, err := redlock.New(patient(redlock.Config{Nodes: []redlock.Node{node}}))
			if err != nil {
				return err
			}
			err = m.Do(t.Context(), strconv.Itoa(i), func(context.Context, *redlock.Lock) error {
				calls.Add(1)
				return nil
			})
			return errors.Join(err, done(m))
		})
	}
	require.NoError(t, requests.Wait())
	require.Equal(t, "calls of the function", calls.Load(), int64(n))
}

// Requests that contend, each with a manager of its own, need no garbage collection to close their connections.
func TestFinalizer_Contention(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{
		Addr: servers.Start(t, servers.Installed, servers.Options{}).Addr, ReadTimeout: longTimeout,
	})
	node := borrow(t, client)
	holder := acquire(t, open(t, node), "shared")
	var section criticalSection
	var requests errgroup.Group
	for range 50 {
		m := open(t, node) // reachable until the test ends
		requests.Go(func() error {
			return m.Do(t.Context(), "shared", section.run, redlock.WithWait(2*require.Deadline))
		})
	}
	awaitSubscribers := func(want uint32) {
		t.Helper()
		require.Eventually(t, func() error {
			if got := client.PoolStats().PubSubStats.Active; got != want {
				return fmt.Errorf("%d Pub/Sub connections are open, want %d", got, want)
			}
			return nil
		})
	}
	awaitSubscribers(50)
	require.NoError(t, holder.Unlock(t.Context()))
	require.NoError(t, requests.Wait())
	require.Equal(t, "calls of the function", section.entries.Load(), 50)
	awaitSubscribers(0)
}

// A restart guard does not make a new manager send a script.
func TestFinalizer_Guard(t *testing.T) {
	t.Parallel()
	var s sockets
	node := parse(t, servers.Start(t, servers.Installed, servers.Options{}).Addr)
	node.Dialer = s.dial
	var size int64
	for i := range 2 {
		m := openConfig(t, patient(redlock.Config{Nodes: []redlock.Node{node}, RestartGuard: longTTL}))
		if i == 0 {
			servers.Admit(t, m)
		}
		before := s.written.Load()
		require.NoError(t, cycle(t.Context(), m, "first"))
		closeManager(t, m)
		size = s.written.Load() - before
	}
	require.Between(t, "bytes sent for the first lock", size, 1, 1499)
}

// The managers on a failover client share its queries of the Sentinels, each of which dials the master.
func TestFinalizer_FailoverClient(t *testing.T) {
	t.Parallel()
	sentinels := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Masters: []string{sentinelMaster}})
	var dials atomic.Int64
	node := borrow(t, redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: sentinelMaster, SentinelAddrs: sentinels.Addrs(), ReadTimeout: longTimeout,
		Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}))
	const managers = 200
	usePerRequest(t, managers, node, func(m *redlock.Manager) error { return m.Close(t.Context()) })
	require.Between(t, "dials", dials.Load(), 1, managers/2)
}

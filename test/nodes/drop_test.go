package nodes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A footprint is what this process uses.
type footprint struct{ goroutines, sockets, heap int }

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

func (s *sockets) footprint() footprint {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return footprint{runtime.NumGoroutine(), int(s.open.Load()), int(stats.HeapAlloc)}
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

// usePerRequest creates n managers, takes one lock with each, and then passes it to done.
func usePerRequest(t *testing.T, n int, node redlock.Node, done func(*redlock.Manager) error) {
	t.Helper()
	var requests errgroup.Group
	requests.SetLimit(4)
	for i := range n {
		requests.Go(func() error {
			m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{node}})
			if err != nil {
				return err
			}
			err = m.Do(t.Context(), strconv.Itoa(i), func(context.Context, *redlock.Lock) error { return nil })
			return errors.Join(err, done(m))
		})
	}
	must(t, requests.Wait())
}

// Managers that are dropped without Close give back their goroutines, connections and memory. The
// test counts those of the process, and so is not parallel.
func TestDrop(t *testing.T) {
	const poolSize = 2
	var s sockets
	sentinels := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Masters: []string{sentinelMaster}})
	cluster := servers.StartCluster(t, servers.Installed, servers.ClusterOptions{})
	address := sentinels.Groups[0].Servers[0].Addr
	own := func(node redlock.Node) redlock.Node {
		node.Dialer = s.dial
		return node
	}
	for _, row := range []struct {
		name     string
		node     redlock.Node
		managers int
		pooled   int // connections that the client may keep
		maxBytes int // for the first lock; 0 if that also sets up a go-redis client
	}{
		{"client", borrow(t, redis.NewClient(&redis.Options{Addr: address, Dialer: s.dial, PoolSize: poolSize})),
			10_000, 2 * poolSize, 1500},
		{"cluster client", borrow(t, redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: cluster.Addrs(), Dialer: s.dial, PoolSize: poolSize,
		})), 100, 6 * poolSize, 1500},
		{"address", own(parse(t, address)), 100, 0, 1500},
		{"sentinel", own(redlock.Node{Sentinels: sentinels.Addrs(), Master: sentinelMaster}), 20, 0, 0},
		{"cluster", own(parse(t, cluster.URI())), 20, 0, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			usePerRequest(t, 20, row.node, func(m *redlock.Manager) error { return m.Close(t.Context()) }) // fills the pool
			start := s.footprint()
			usePerRequest(t, row.managers, row.node, func(*redlock.Manager) error { return nil })
			eventually(t, func() error {
				// A pool may grow, and the runtime keeps the descriptors of the goroutines that have run at once.
				allowed := footprint{start.goroutines, start.sockets + row.pooled, start.heap + 2<<20 + 200*row.managers}
				now := s.footprint()
				if now.goroutines > allowed.goroutines || now.sockets > allowed.sockets || now.heap > allowed.heap {
					return fmt.Errorf("the process uses %+v, and started with %+v", now, start)
				}
				t.Logf("%+v before, %+v after", start, now)
				return nil
			})
			before := s.written.Load()
			must(t, cycle(t.Context(), open(t, row.node), "first"))
			size := int(s.written.Load() - before)
			t.Log("the first lock has sent", size, "bytes")
			if row.maxBytes > 0 && size >= row.maxBytes {
				t.Errorf("that is not under %d", row.maxBytes)
			}
		})
	}
	t.Run("closed cluster client", func(t *testing.T) {
		start := s.footprint()
		for i := range 10 {
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
			m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}})
			must(t, err)
			lock, err := m.TryLock(t.Context(), fmt.Sprint("closed", i), redlock.WithNoExpiry())
			must(t, err)
			must(t, client.Close())
			if err := lock.Unlock(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("got %v", err)
			}
		}
		eventually(t, func() error {
			if now := s.footprint(); now.goroutines > start.goroutines {
				return fmt.Errorf("the process has %d goroutines, and started with %d", now.goroutines, start.goroutines)
			}
			return nil
		})
	})
}

// Requests that contend, each with a manager of its own, need no garbage collection to close their connections.
func TestDrop_Contention(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: servers.Start(t, servers.Installed, servers.Options{}).Addr})
	node := borrow(t, client)
	holder := acquire(t, open(t, node), "shared")
	var requests errgroup.Group
	for range 50 {
		m := open(t, node) // reachable until the test ends
		requests.Go(func() error {
			return m.Do(t.Context(), "shared", func(context.Context, *redlock.Lock) error { return nil })
		})
	}
	awaitSubscribers := func(want uint32) {
		t.Helper()
		eventually(t, func() error {
			if got := client.PoolStats().PubSubStats.Active; got != want {
				return fmt.Errorf("%d Pub/Sub connections are open, want %d", got, want)
			}
			return nil
		})
	}
	awaitSubscribers(50)
	must(t, holder.Unlock(t.Context()))
	must(t, requests.Wait())
	awaitSubscribers(0)
}

// A restart guard does not make a new manager send a script.
func TestDrop_Guard(t *testing.T) {
	t.Parallel()
	var s sockets
	node := parse(t, servers.Start(t, servers.Installed, servers.Options{}).Addr)
	node.Dialer = s.dial
	var size int64
	for i := range 2 {
		m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{node}, RestartGuard: time.Minute})
		must(t, err)
		if i == 0 {
			must(t, m.Admit(t.Context()))
		}
		before := s.written.Load()
		must(t, errors.Join(cycle(t.Context(), m, "first"), m.Close(t.Context())))
		size = s.written.Load() - before
	}
	if t.Log("the first lock has sent", size, "bytes"); size >= 1500 {
		t.Error("that is not under 1500")
	}
}

// The managers on a failover client share its queries of the Sentinels, each of which dials the master.
func TestDrop_FailoverClient(t *testing.T) {
	t.Parallel()
	sentinels := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Masters: []string{sentinelMaster}})
	var dials atomic.Int64
	node := borrow(t, redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: sentinelMaster, SentinelAddrs: sentinels.Addrs(),
		Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}))
	const managers = 200
	usePerRequest(t, managers, node, func(m *redlock.Manager) error { return m.Close(t.Context()) })
	if t.Log(dials.Load(), "dials"); dials.Load() > managers/2 {
		t.Errorf("that is too many for %d managers", managers)
	}
}

//go:build full

package integration

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A footprint is what this process uses.
type footprint struct{ goroutines, sockets, heap int }

func (s *sockets) footprint() footprint {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return footprint{runtime.NumGoroutine(), int(s.open.Load()), int(stats.HeapAlloc)}
}

// Managers that are dropped without Close release their goroutines, connections and memory. The
// test counts those of the process, and so is not parallel.
func TestFinalizer_Footprint(t *testing.T) {
	const poolSize = 2
	var s sockets
	sentinels := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Masters: []string{sentinelMaster}})
	cluster := servers.StartCluster(t, servers.Installed, servers.ClusterOptions{})
	address := sentinels.Groups[0].Servers[0].Addr
	counted := func(node redlock.Node) redlock.Node {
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
		{"client", borrow(t, redis.NewClient(&redis.Options{
			Addr: address, Dialer: s.dial, PoolSize: poolSize, PipelinePoolSize: poolSize,
		})), 10_000, 2 * poolSize, 1500},
		{"cluster client", borrow(t, redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: cluster.Addrs(), Dialer: s.dial, PoolSize: poolSize, PipelinePoolSize: poolSize,
		})), 100, 6 * poolSize, 1500},
		{"address", counted(parse(t, address)), 100, 0, 1500},
		{"sentinel", counted(redlock.Node{Sentinels: sentinels.Addrs(), Master: sentinelMaster}), 20, 0, 0},
		{"cluster", counted(parse(t, cluster.URI())), 20, 0, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			usePerRequest(t, 20, row.node, func(m *redlock.Manager) error { return m.Close(t.Context()) }) // fills the pool
			start := s.footprint()
			usePerRequest(t, row.managers, row.node, func(*redlock.Manager) error { return nil })
			require.Eventually(t, func() error {
				// A pool may grow, and the runtime keeps the descriptors of the goroutines that have run at once.
				now := s.footprint()
				buffers := max(now.sockets-start.sockets, 0) * 2 * redis.DefaultPipelineBufferSize
				heap := start.heap + buffers + 1536<<10 + 200*row.managers
				allowed := footprint{start.goroutines, start.sockets + row.pooled, heap}
				if now.goroutines > allowed.goroutines || now.sockets > allowed.sockets || now.heap > allowed.heap {
					return fmt.Errorf("the process uses %+v, and started with %+v", now, start)
				}
				t.Logf("%+v before, %+v after", start, now)
				return nil
			})
			before := s.written.Load()
			require.NoError(t, cycle(t.Context(), open(t, row.node), "first"))
			size := int(s.written.Load() - before)
			t.Log("the first lock has sent", size, "bytes")
			if row.maxBytes > 0 && size >= row.maxBytes {
				t.Errorf("the first lock has sent %d bytes, want less than %d", size, row.maxBytes)
			}
		})
	}
	t.Run("closed cluster client", func(t *testing.T) {
		start := s.footprint()
		for i := range 10 {
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
			m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}})
			require.NoError(t, err)
			lock, err := m.TryLock(t.Context(), fmt.Sprint("closed", i), redlock.WithNoExpiry())
			require.NoError(t, err)
			require.NoError(t, client.Close())
			require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		}
		require.Eventually(t, func() error {
			if now := s.footprint(); now.goroutines > start.goroutines {
				return fmt.Errorf("the process has %d goroutines, and started with %d", now.goroutines, start.goroutines)
			}
			return nil
		})
	})
}

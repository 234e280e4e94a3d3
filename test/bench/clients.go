package bench

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A Pool is a way to configure go-redis. Which is fastest depends on the library and the set-up.
type Pool int

// The pools that the peers are measured with.
const (
	DefaultPool  Pool = iota
	LargePool         // no caller waits for a connection
	AutoPipeline      // concurrent commands share pipelines; go-redis calls this experimental
)

// Pools lists each [Pool].
var Pools = []Pool{DefaultPool, LargePool, AutoPipeline}

// label returns the name under which a library is published. Both sizes of pool share one.
func (p Pool) label(library string) string {
	if p == AutoPipeline {
		return library + ", AutoPipeline"
	}
	return library
}

// open returns a client for a server or a cluster. A server's connections are all open.
func (p Pool) open(tb testing.TB, options redis.UniversalOptions, callers int) redis.UniversalClient {
	tb.Helper()
	if p == LargePool {
		// The stragglers of a call that returns at the majority keep their connections for a while.
		options.PoolSize = 2 * callers
		// Thousands of connections with the default buffers would mostly measure the garbage collector.
		options.ReadBufferSize, options.WriteBufferSize = 4<<10, 4<<10
	}
	client := redis.NewUniversalClient(&options)
	tb.Cleanup(func() { _ = client.Close() })
	if single, ok := client.(*redis.Client); ok {
		fillPool(tb, single)
	}
	if p != AutoPipeline {
		return client
	}
	pipeline, err := client.AutoPipeline()
	require.NoError(tb, err)
	return pipeline
}

func fillPool(tb testing.TB, client *redis.Client) {
	tb.Helper()
	conns := make([]*redis.Conn, client.Options().PoolSize)
	var group errgroup.Group
	group.SetLimit(64) // more handshakes at once would time out
	for i := range conns {
		conns[i] = client.Conn()
		group.Go(func() error { return conns[i].Ping(tb.Context()).Err() })
	}
	require.NoError(tb, group.Wait())
	for _, conn := range conns {
		_ = conn.Close() // back into the pool
	}
}

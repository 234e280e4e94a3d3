// Package bench compares this library with others on the same servers, and with
// itself while a server is away.
//
// The rules of a fair comparison: five local servers, one TTL, each caller a
// resource of its own; pools with at least as many connections as callers, all
// of them open before the clock starts; native SET and EVALSHA for everybody;
// every result is checked, and a try that failed is not counted. Contestants
// take turns, and what is compared are the medians of their turns.
package bench

import (
	"context"
	"crypto/tls"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const (
	// Nodes is the size of the quorum.
	Nodes = 5

	// TTL is what every contestant asks for.
	TTL = 10 * time.Second
)

// Quorum is five servers and what the contestants reach them with.
type Quorum struct {
	Servers []*servers.Server
	Manager *redlock.Manager
	Clients []*redis.Client // of the other contestants
}

// Network is how the servers are reached. The zero value is plain and direct.
type Network struct {
	TLS   bool
	Delay time.Duration // on the way to the first server
}

// Start starts a quorum that is reached directly.
func Start(tb testing.TB, callers int) *Quorum { return Network{}.Start(tb, callers) }

// Start starts the servers and opens every connection that callers will use. A
// machine without a server fails the benchmark: a comparison that did not happen
// must not look like one that was won.
func (n Network) Start(tb testing.TB, callers int) *Quorum {
	tb.Helper()
	if missing := servers.Installed.Missing(); missing != "" {
		tb.Fatal(missing)
	}
	var options servers.Options
	var secure *tls.Config
	if n.TLS {
		ca := servers.NewCA(tb)
		options.TLS, secure = &servers.TLS{CA: ca, Cert: ca.Server(tb)}, ca.Config(tb)
	}
	q := &Quorum{Servers: servers.StartN(tb, servers.Installed, Nodes, options)}
	var cfg redlock.Config
	for i, s := range q.Servers {
		node := redlock.Node{Host: "127.0.0.1", Port: s.Port, TLSConfig: secure}
		if i == 0 && n.Delay > 0 {
			far := proxy.Start(tb, s.Addr)
			node.Port = far.Port
			defer far.Delay(proxy.ToServer, n.Delay) // once all are connected
		}
		cfg.Nodes, q.Clients = append(cfg.Nodes, node), append(q.Clients, open(tb, node, callers))
	}
	m, err := redlock.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	q.Manager = m
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute) // some hold 1,000,000 locks
		defer cancel()
		if err := m.Close(ctx); err != nil {
			tb.Error(err)
		}
	})
	q.AwaitAll(tb)
	return q
}

// open makes a client whose pool is full. It has two connections a caller: where
// a call returns at the majority, its stragglers keep theirs for a while longer.
func open(tb testing.TB, node redlock.Node, callers int) *redis.Client {
	tb.Helper()
	size := 2 * callers
	client := redis.NewClient(&redis.Options{
		Addr:      node.String(),
		TLSConfig: node.TLSConfig,
		PoolSize:  size,
		// Thousands of connections with 64 KiB each would be a test of the garbage
		// collector.
		ReadBufferSize:           4 << 10,
		WriteBufferSize:          4 << 10,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	tb.Cleanup(func() { _ = client.Close() })
	conns := make([]*redis.Conn, size)
	var group errgroup.Group
	group.SetLimit(64) // more handshakes at once would time out
	for i := range conns {
		conns[i] = client.Conn()
		group.Go(func() error { return conns[i].Ping(tb.Context()).Err() })
	}
	if err := group.Wait(); err != nil {
		tb.Fatal(err)
	}
	for _, conn := range conns {
		_ = conn.Close() // back into the pool
	}
	return client
}

// Package bench compares this library with others on the same servers, and with
// itself while a server is away.
//
// A comparison is of equal work: all libraries in it use the same servers, the same TTL and one key
// for each lock and server. Each peer has the settings that its documentation advises, and this library
// is measured both by URI and through a client. Connections are open before the clock starts, every
// result is checked, and a failed attempt is not counted.
package bench

import (
	"context"
	"crypto/tls"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const (
	// Nodes is the size of a quorum.
	Nodes = 5

	// TTL is what every contestant asks for.
	TTL = 10 * time.Second
)

// Quorum is some servers and what the contestants reach them with.
type Quorum struct {
	Servers []*servers.Server                // without the members of a cluster
	Manager *redlock.Manager                 // by URI
	Clients map[Pool][]redis.UniversalClient // one for each node

	addrs [][]string // by node; a cluster has several
}

// A SetUp is a number of servers and the way to them, or else a cluster.
type SetUp struct {
	Nodes   int
	TLS     bool
	Durable bool          // with appendfsync always
	Delay   time.Duration // on the way to the first server

	Cluster bool // of three shards, which is the only node
}

// Start starts [Nodes] servers that are reached directly.
func Start(tb testing.TB, callers int) *Quorum { return SetUp{Nodes: Nodes}.Start(tb, callers) }

// Start starts the servers and opens every connection that callers will use. Without callers, it opens
// no go-redis client. A machine without a server fails the benchmark: a comparison that did not happen
// must not look like one that was won.
func (u SetUp) Start(tb testing.TB, callers int) *Quorum {
	tb.Helper()
	if missing := servers.Installed.Missing(); missing != "" {
		tb.Fatal(missing)
	}
	options := servers.Options{Durable: u.Durable}
	var secure *tls.Config
	if u.TLS {
		ca := servers.NewCA(tb)
		options.TLS, secure = &servers.TLS{CA: ca, Cert: ca.Server(tb)}, ca.Config(tb)
	}
	q := &Quorum{Clients: make(map[Pool][]redis.UniversalClient)}
	var cfg redlock.Config
	if u.Cluster {
		seeds := servers.StartCluster(tb, servers.Installed, servers.ClusterOptions{NoReplicas: true}).Addrs()
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Cluster: seeds})
		q.addrs = append(q.addrs, seeds)
	}
	q.Servers = servers.StartN(tb, servers.Installed, u.Nodes, options)
	for i, s := range q.Servers {
		node := redlock.Node{Host: "127.0.0.1", Port: s.Port, TLSConfig: secure}
		if i == 0 && u.Delay > 0 {
			far := proxy.Start(tb, s.Addr)
			node.Port = far.Port
			defer far.Delay(proxy.ToServer, u.Delay) // once all are connected
		}
		cfg.Nodes = append(cfg.Nodes, node)
		q.addrs = append(q.addrs, []string{node.String()})
	}
	if callers > 0 {
		q.openClients(tb, secure, callers)
	}
	q.Manager = newManager(tb, cfg)
	q.awaitAll(tb)
	return q
}

func (q *Quorum) openClients(tb testing.TB, secure *tls.Config, callers int) {
	tb.Helper()
	for _, addrs := range q.addrs {
		for _, pool := range Pools {
			client := pool.open(tb, redis.UniversalOptions{Addrs: addrs, TLSConfig: secure}, callers)
			q.Clients[pool] = append(q.Clients[pool], client)
		}
	}
}

// newManager returns a manager that is closed when the benchmark ends.
func newManager(tb testing.TB, cfg redlock.Config) *redlock.Manager {
	tb.Helper()
	m, err := redlock.New(cfg)
	require.NoError(tb, err)
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute) // some hold 1,000,000 locks
		defer cancel()
		if err := m.Close(ctx); err != nil {
			tb.Error(err)
		}
	})
	if cfg.RestartGuard > 0 {
		servers.Admit(tb, m)
	}
	return m
}

// awaitAll returns when all servers vote: a lock stands on each of them.
func (q *Quorum) awaitAll(tb testing.TB) {
	tb.Helper()
	const resource = "probe"
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); {
		lock, err := q.Manager.Lock(tb.Context(), resource)
		if err != nil {
			tb.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond) // for the last votes, behind the majority's
		have := q.keys(tb, resource)
		if err := lock.Unlock(tb.Context()); err != nil {
			tb.Fatal(err)
		}
		if have == len(q.Servers) {
			return
		}
	}
	tb.Fatal("not all servers vote")
}

// keys counts the servers that have the resource.
func (q *Quorum) keys(tb testing.TB, resource string) (have int) {
	tb.Helper()
	for _, s := range q.Servers {
		n, err := s.Client.Exists(tb.Context(), resource).Result()
		if err != nil {
			tb.Fatalf("%s: %v", s.Addr, err)
		}
		have += int(n)
	}
	return have
}

package integration

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The first call to a distant TLS server succeeds, with at most two round trips between
// the TLS handshake and the acquire.
//
// No other test runs beside this one, because the default timeouts must suffice.
func TestDefaults_ColdTLS(t *testing.T) {
	ca := servers.NewCA(t)
	server := servers.Start(t, servers.Default, servers.Options{
		Password: "secret",
		TLS:      &servers.TLS{CA: ca, Cert: ca.Server(t)},
	})
	direct := redlock.Node{Host: loopback.Host, Port: server.Port, Password: "secret", TLSConfig: ca.Config(t)}
	require.NoError(t, open(t, direct).Ping(t.Context())) // a server's very first client also loads the scripts
	for _, rtt := range []time.Duration{40 * time.Millisecond, 150 * time.Millisecond} {
		for _, ttl := range []time.Duration{0, time.Second} {
			t.Run(fmt.Sprintf("rtt=%v,ttl=%v", rtt, ttl), func(t *testing.T) {
				t.Parallel()
				relay := proxy.StartRelay(t, server.Addr, rtt)
				node := redlock.Node{Host: loopback.Host, Port: relay.Port, Password: "secret", TLSConfig: ca.Config(t)}
				cfg := redlock.Config{Nodes: []redlock.Node{node}, TTL: ttl}
				m := openConfig(t, cfg)
				acquire(t, m, newResource(t))
				// The TLS 1.3 handshake and the acquire take one round trip each. The check for a load
				// balancer takes two, concurrently on another connection.
				// With a short TTL, the count can also include a second attempt.
				if setup := relay.RoundTrips() - 4; ttl == 0 && setup > 2 {
					t.Errorf("%d round trips between TLS and the acquire, want at most 2", setup)
				}
				closeManager(t, m)
				require.NoError(t, openConfig(t, cfg).Ping(t.Context()))
			})
		}
	}
}

// A process that calls Do in a loop does not starve a waiter that is farther from the nodes.
func TestDefaults_Fairness(t *testing.T) {
	t.Parallel()
	const maxTurns = 10
	near := shared(t, 3)
	far := shared(t, 3)
	for _, p := range far.proxies {
		p.Delay(proxy.ToServer, 3*time.Millisecond)
	}
	m := openDefault(t, far.nodes...)
	require.NoError(t, retryNoQuorum(t, m.Ping))
	resource := newResource(t)
	looper := near.startProcess(t, processSpec{Resource: resource})
	var turns atomic.Int64
	near.proxies[0].Handle(func(m proxy.Message) proxy.Action {
		if m.Direction == proxy.ToServer && m.Name == "SET" { // at least one per turn
			turns.Add(1)
		}
		return proxy.Pass
	})
	looper.send(t, "loop")
	var waits []int64 // in turns of the looping process
	for range 7 {
		require.Eventually(t, func() error {
			if n := turns.Load(); n < 3 {
				return fmt.Errorf("the looping process has had only %d turns", n)
			}
			return nil
		})
		turns.Store(0)
		require.NoError(t, m.Do(t.Context(), resource, func(context.Context, *redlock.Lock) error {
			waits = append(waits, turns.Swap(0))
			return nil
		}, redlock.WithWait(require.Deadline)))
	}
	// The looping process has further turns when this one is slow to join the queue.
	fair := slices.DeleteFunc(slices.Clone(waits), func(n int64) bool { return n > maxTurns })
	if len(fair) < 5 {
		t.Errorf("Do waited for %d turns, want at most %d in five of them", waits, maxTurns)
	}
}

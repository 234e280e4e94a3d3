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
// The test runs alone, because the default timeouts must suffice.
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

// A call succeeds if its replies arrive while the process is stopped and the lock is still valid.
//
// The test runs alone, because a further delay can outlast the validity or a default timeout.
func TestDefaults_ProcessPaused(t *testing.T) {
	for _, tt := range []struct{ pause, ttl time.Duration }{
		{pause: 300 * time.Millisecond, ttl: 10 * time.Second},
		{pause: 3 * time.Second, ttl: 10 * time.Second},
		{pause: 300 * time.Millisecond, ttl: time.Second},
		{pause: 1100 * time.Millisecond, ttl: 2 * time.Second}, // longer than the wait for a majority
	} {
		for call, command := range map[string]string{"trylock": "SET", "extend": "EVAL", "unlock": "EVAL"} {
			t.Run(fmt.Sprintf("%s,pause=%v,ttl=%v", call, tt.pause, tt.ttl), func(t *testing.T) {
				q := shared(t, 1)
				p := q.startProcess(t, processSpec{Resource: newResource(t), TTL: tt.ttl})
				t.Parallel() // only now, so that no case runs while the process of another starts
				if call != "trylock" {
					require.Eventually(t, func() error { return p.do(t, "trylock").err() })
				}
				replied := q.hold(proxy.ToClient, command, 0)
				p.send(t, call)
				require.Receive(t, "the reply", replied)
				p.pause(t)
				q.restore(t)
				time.Sleep(tt.pause)
				p.resume(t)
				require.NoError(t, p.receive(t).err())
			})
		}
	}
}

// The first call of a resumed process succeeds although a NAT has dropped its connections.
//
// The test runs alone, because the default timeouts must suffice.
func TestDefaults_ConnectionsDropped(t *testing.T) {
	const pause = 3 * time.Second
	for name, drop := range map[string]func(*proxy.Proxy){
		"silent":       (*proxy.Proxy).Silence,
		"reset":        (*proxy.Proxy).Reset,
		"reset on use": resetOnUse,
	} {
		for _, call := range []string{"trylock", "do"} {
			t.Run(name+","+call, func(t *testing.T) {
				q := shared(t, 3)
				p := q.startProcess(t, processSpec{Resource: newResource(t)})
				t.Parallel() // only now, so that no case runs while the process of another starts
				p.pause(t)
				time.Sleep(pause)
				for _, node := range q.proxies {
					drop(node)
				}
				p.send(t, call)
				p.resume(t)
				require.NoError(t, p.receive(t).err())
			})
		}
	}
}

// resetOnUse resets the first connection when it is next used, like a NAT that has no mapping for it.
func resetOnUse(p *proxy.Proxy) {
	p.Handle(func(m proxy.Message) proxy.Action {
		if m.Conn == 1 {
			return proxy.Reset
		}
		return proxy.Pass
	})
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

package integration

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// A call succeeds if its replies arrive while the process is stopped and the lock is still valid.
func TestDefaults_ProcessPaused(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ pause, ttl time.Duration }{
		{pause: 300 * time.Millisecond},
		{pause: 3 * time.Second},
		{pause: 300 * time.Millisecond, ttl: time.Second},
		{pause: 1100 * time.Millisecond, ttl: 2 * time.Second}, // longer than the wait for a majority
	} {
		for call, command := range map[string]string{"trylock": "SET", "extend": "EVAL", "unlock": "EVAL"} {
			t.Run(fmt.Sprintf("%s,pause=%v,ttl=%v", call, tt.pause, tt.ttl), func(t *testing.T) {
				t.Parallel()
				q := shared(t, 1)
				p := q.startWorker(t, q.resource(t), tt.ttl)
				if call != "trylock" {
					wantSuccess(t, p.do(t, "trylock"))
				}
				replied := q.hold(proxy.ToClient, command, 0)
				p.tell(t, call)
				await(t, replied)
				p.pause(t)
				q.mend(t)
				time.Sleep(tt.pause)
				p.goOn(t)
				wantSuccess(t, p.hear(t))
			})
		}
	}
}

// The first call of a resumed process succeeds although a NAT has dropped its connections.
func TestDefaults_ConnectionsDropped(t *testing.T) {
	t.Parallel()
	for name, drop := range map[string]func(*proxy.Proxy){
		"silent":       (*proxy.Proxy).Silence,
		"reset":        (*proxy.Proxy).Reset,
		"reset on use": resetOnUse,
	} {
		for _, call := range []string{"trylock", "do"} {
			t.Run(name+","+call, func(t *testing.T) {
				t.Parallel()
				q := shared(t, 3)
				p := q.startWorker(t, q.resource(t), 0)
				p.pause(t)
				time.Sleep(3 * time.Second)
				for _, node := range q.proxies {
					drop(node)
				}
				p.tell(t, call)
				p.goOn(t)
				wantSuccess(t, p.hear(t))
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
	const maxTurns = 10
	near := shared(t, 3)
	far := shared(t, 3)
	for _, p := range far.proxies {
		p.Delay(proxy.ToServer, 3*time.Millisecond)
	}
	m := openDefault(t, far.nodes, 0)
	must(t, m.Ping(t.Context()))
	resource := near.resource(t)
	looper := near.startWorker(t, resource, 0)
	var turns atomic.Int64
	near.proxies[0].Handle(func(m proxy.Message) proxy.Action {
		if m.Direction == proxy.ToServer && m.Name == "SET" { // at least one per turn
			turns.Add(1)
		}
		return proxy.Pass
	})
	looper.tell(t, "loop")
	ctx, cancel := context.WithTimeout(t.Context(), patience/3)
	defer cancel()
	for range 5 {
		eventually(t, func() error {
			if n := turns.Load(); n < 3 {
				return fmt.Errorf("the looping process has had only %d turns", n)
			}
			return nil
		})
		turns.Store(0)
		must(t, m.Do(ctx, resource, func(context.Context, *redlock.Lock) error {
			n := turns.Swap(0)
			t.Logf("waited for %d turns", n)
			if n > maxTurns {
				return fmt.Errorf("waited for %d turns, want at most %d", n, maxTurns)
			}
			return nil
		}))
	}
}

//go:build full

package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// A call succeeds if its replies arrive while the process is stopped and the lock is still valid.
//
// No other test runs beside this one, because a further delay can outlast the validity or a default timeout.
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
				t.Parallel() // after startProcess, so that all processes have started before any case goes on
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
// No other test runs beside this one, because the default timeouts must suffice.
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
				t.Parallel() // after startProcess, so that all processes have started before any case goes on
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

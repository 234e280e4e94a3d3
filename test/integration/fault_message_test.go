package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Requests that a server receives twice have the effect of one.
func TestFault_DuplicateRequests(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	for _, p := range q.proxies {
		p.Handle(func(m proxy.Message) proxy.Action {
			if m.Direction == proxy.ToServer {
				return proxy.Repeat
			}
			return proxy.Pass
		})
	}
	m := q.manager(t, redlock.Config{})
	lock, given := q.lock(t, m), q.lock(t, m, redlock.WithToken("mine"))
	require.NoError(t, lock.Extend(t.Context(), time.Hour))
	require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
	requirelock.Held(t, lock)
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, given.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
	q.wantFree(t, given.Resource())
}

// messageFaults are the faults of one request or of its reply.
var messageFaults = func() map[string]func(m proxy.Message) proxy.Action {
	on := func(way proxy.Direction, action func(m proxy.Message) proxy.Action) func(m proxy.Message) proxy.Action {
		return func(m proxy.Message) proxy.Action {
			if m.Direction == way {
				return action(m)
			}
			return proxy.Pass
		}
	}
	always := func(a proxy.Action) func(proxy.Message) proxy.Action {
		return func(proxy.Message) proxy.Action { return a }
	}
	garbled := func(at int, b byte) func(proxy.Message) proxy.Action {
		return func(m proxy.Message) proxy.Action { m.Raw[at] = b; return proxy.Pass }
	}
	all := map[string]func(m proxy.Message) proxy.Action{
		"command reset":       on(proxy.ToServer, always(proxy.Reset)),
		"commands lost":       on(proxy.ToServer, always(proxy.Silence)),
		"command cut":         on(proxy.ToServer, always(proxy.Cut(20))),
		"reply reset":         on(proxy.ToClient, always(proxy.Reset)),
		"replies lost":        on(proxy.ToClient, always(proxy.Silence)),
		"reply type garbled":  on(proxy.ToClient, garbled(0, '?')),
		"reply value garbled": on(proxy.ToClient, garbled(1, '?')),
		"reply repeated":      on(proxy.ToClient, always(proxy.Repeat)),
	}
	for at := range len(":1\r\n") {
		all[fmt.Sprintf("reply cut at byte %d", at)] = on(proxy.ToClient, always(proxy.Cut(at)))
	}
	return all
}()

// inject applies fault to the next command called name, on the first two nodes.
func (q *quorum) inject(fault func(m proxy.Message) proxy.Action, name string) {
	for _, p := range q.proxies[:2] {
		injected := false // a proxy calls its rule for one message at a time
		p.Handle(func(m proxy.Message) proxy.Action {
			if m.Name != name || injected {
				return proxy.Pass
			}
			action := fault(m)
			injected = action != proxy.Pass || m.Direction == proxy.ToClient
			return action
		})
	}
}

// A request or reply that is lost, truncated or corrupted costs a vote and leaves no key. A lost grant
// is not mistaken for another holder.
func TestFault_BrokenMessage(t *testing.T) {
	t.Parallel()
	for name, fault := range messageFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m := q.manager(t, timeout250ms)
			held, free := q.lockRetrying(t, m), newResource(t)
			require.Eventually(t, func() error { return m.Ping(t.Context()) }) // follows all earlier requests
			q.inject(fault, "SET")
			_, err := m.TryLock(t.Context(), free)
			if name != "reply repeated" { // its first copy is a vote
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.NotErrorIs(t, err, redlock.ErrTaken)
				q.wantFree(t, free)
			}
			require.Eventually(t, func() error { return held.Extend(t.Context(), 0) })
			require.Eventually(t, func() error { return m.Ping(t.Context()) })
			q.inject(fault, "EVALSHA")
			if err := held.Unlock(t.Context()); err != nil {
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
			}
			require.Eventually(t, func() error {
				if err := held.Unlock(t.Context()); !errors.Is(err, redlock.ErrReleased) {
					return fmt.Errorf("unlocking again: %w", err)
				}
				return nil
			})
			q.wantFree(t, held.Resource())
		})
	}
}

// killPermissions are the ACLs of a user who can make a server close an older connection, and of
// one who cannot, so that requests on that connection may still be executed.
var killPermissions = map[string]string{
	"CLIENT KILL":    "+@all",
	"no CLIENT KILL": "+@all -client|kill -client|list",
}

// ownAs is own for three servers, with a user who has the given ACL permissions.
func ownAs(t testing.TB, permissions string) *quorum {
	t.Helper()
	q := own(t, 3, servers.Options{Users: []string{"locker on >secret ~* &* " + permissions}})
	for i := range q.nodes {
		q.nodes[i].Username, q.nodes[i].Password = "locker", "secret"
	}
	return q
}

// delay holds the first command called name for each node, until the proxies release it, and
// applies then to the later commands on its connection. The channel receives a value for each reply.
func (q *quorum) delay(name string, then proxy.Action) (answered <-chan struct{}) {
	late := make(chan struct{}, 1000)
	for _, p := range q.proxies {
		held := 0 // the connection; a proxy calls its rule for one message at a time
		p.Handle(func(m proxy.Message) proxy.Action {
			switch {
			case m.Name == name && held == 0:
				held = m.Conn
				return proxy.Hold
			case m.Conn == held && m.Direction == proxy.ToServer:
				return then
			case m.Conn == held && m.Name == name:
				late <- struct{}{}
			}
			return proxy.Pass
		})
	}
	return late
}

// reconnected returns a function that waits until every node has a new connection.
func (q *quorum) reconnected(t testing.TB) (wait func()) {
	before := make([]int, len(q.proxies))
	for i, p := range q.proxies {
		before[i] = p.Count("HELLO")
	}
	return func() {
		t.Helper()
		require.Eventually(t, func() error {
			for i, p := range q.proxies {
				if p.Count("HELLO") == before[i] {
					return fmt.Errorf("node %d has its old connection", i)
				}
			}
			return nil
		})
	}
}

// A SET that is executed after its release leaves no key. The release on the first connection is lost,
// and its retry on the next one overtakes the SET.
func TestFault_LateAcquire(t *testing.T) {
	t.Parallel()
	for name, permissions := range killPermissions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := ownAs(t, permissions)
			m, resource, reconnected := q.manager(t, timeout250ms), newResource(t), q.reconnected(t)
			q.delay("SET", proxy.Cut(0))
			_, err := m.TryLock(t.Context(), resource)
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			reconnected()
			q.wantVotes(t, m, 0, 1, 2) // follows the releases

			for _, p := range q.proxies {
				p.Release()
			}
			q.wantVotes(t, m, 0, 1, 2)
			q.wantFree(t, resource)

		})
	}
}

// A shorter extension that is executed after a longer one does not shorten the TTL.
func TestFault_LateExtend(t *testing.T) {
	t.Parallel()
	q := ownAs(t, killPermissions["no CLIENT KILL"])
	m := q.manager(t, timeout250ms)
	lock, reconnected := q.lockRetrying(t, m), q.reconnected(t)
	late := q.delay("EVALSHA", proxy.Pass)
	require.ErrorIs(t, lock.Extend(t.Context(), time.Hour), redlock.ErrNoQuorum)
	reconnected()
	require.Eventually(t, func() error { return m.Ping(t.Context()) })
	require.Eventually(t, func() error {
		err := lock.Extend(t.Context(), 3*time.Hour)
		for i := range q.servers {
			if err == nil && q.pttl(t, lock.Resource(), i) < 2*time.Hour {
				err = fmt.Errorf("node %d has not executed the longer extension", i)
			}
		}
		return err
	})

	for _, p := range q.proxies {
		p.Release()
	}
	for range q.proxies {
		require.Receive(t, "the late reply", late)
	}
	for i := range q.proxies {
		require.Between(t, "PTTL", q.pttl(t, lock.Resource(), i), 2*time.Hour, 3*time.Hour)
	}
	require.NoError(t, retryNoQuorum(t, checkHeld(lock)))
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
}

// The SET and the release of a failed attempt do no harm if they are executed after the next attempt
// has succeeded.
func TestFault_LateRelease(t *testing.T) {
	t.Parallel()
	q := ownAs(t, killPermissions["no CLIENT KILL"])
	m, resource, reconnected := q.manager(t, timeout250ms), newResource(t), q.reconnected(t)
	late := q.delay("SET", proxy.Pass)
	_, err := m.TryLock(t.Context(), resource)
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	reconnected()
	q.wantVotes(t, m, 0, 1, 2)
	lock := acquireRetrying(t, m, resource)
	q.repair(t, lock)
	for _, p := range q.proxies {
		p.Release()
	}
	for range q.proxies {
		require.Receive(t, "the late reply", late)
	}
	q.wantVotes(t, m, 0, 1, 2)
	q.wantEverywhere(t, resource, lock.Token())
	require.NoError(t, retryNoQuorum(t, checkHeld(lock)))
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
}

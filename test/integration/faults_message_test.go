package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// mishaps are what can happen to one command, or to its reply.
var mishaps = func() map[string]func(m proxy.Message) proxy.Action {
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
		"command reset":        on(proxy.ToServer, always(proxy.Reset)),
		"commands lost":        on(proxy.ToServer, always(proxy.Silence)),
		"command cut":          on(proxy.ToServer, always(proxy.Cut(20))),
		"reply reset":          on(proxy.ToClient, always(proxy.Reset)),
		"replies lost":         on(proxy.ToClient, always(proxy.Silence)),
		"reply of no type":     on(proxy.ToClient, garbled(0, '?')),
		"reply of no value":    on(proxy.ToClient, garbled(1, '?')),
		"reply that is double": on(proxy.ToClient, always(proxy.Repeat)),
	}
	for at := range len(":1\r\n") {
		all[fmt.Sprintf("reply cut at byte %d", at)] = on(proxy.ToClient, always(proxy.Cut(at)))
	}
	return all
}()

// strike makes the mishap happen to the next command called name on two of
// three nodes.
func (q *quorum) strike(mishap func(m proxy.Message) proxy.Action, name string) {
	for _, p := range q.proxies[:2] {
		struck := false // a proxy asks its rule about one message at a time
		p.Handle(func(m proxy.Message) proxy.Action {
			if m.Name != name || struck {
				return proxy.Pass
			}
			action := mishap(m)
			struck = action != proxy.Pass || m.Direction == proxy.ToClient
			return action
		})
	}
}

func TestAMessageThatIsBrokenOrLostCostsAVoteAndLeavesNoKey(t *testing.T) {
	shows(t, "Unlock", "one-way loss", "broken reply", "nothing released between failed attempts",
		"lost reply makes its own lock seem somebody else's")
	for name, mishap := range mishaps {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m := q.manager(t, redlock.Config{NodeTimeout: 250 * time.Millisecond})
			held, free := q.lock(t, m), q.resource(t)
			must(t, m.Ping(t.Context())) // behind all that was sent before
			q.strike(mishap, "SET")
			_, err := m.TryLock(t.Context(), free)
			if name != "reply that is double" { // the first of the two is a vote
				wantErr(t, err, redlock.ErrNoQuorum)
				wantNot(t, err, redlock.ErrTaken)
				q.wantFree(t, free)
			}
			eventually(t, func() error { return held.Extend(t.Context(), 0) })
			must(t, m.Ping(t.Context()))
			q.strike(mishap, "EVALSHA")
			if err := held.Unlock(t.Context()); err != nil {
				wantErr(t, err, redlock.ErrNoQuorum)
			}
			eventually(t, func() error {
				if err := held.Unlock(t.Context()); !errors.Is(err, redlock.ErrReleased) {
					return fmt.Errorf("unlocking again: %w", err)
				}
				return nil
			})
			q.wantFree(t, held.Resource())
		})
	}
}

// killing are the rights of users who can have a server drop an older
// connection, and of those who cannot: what was sent on it may still come then.
var killing = map[string]string{
	"with the right to CLIENT KILL": "+@all",
	"without it":                    "+@all -client|kill -client|list",
}

// ownAs are three servers of the test's own, with a user of these rights.
func ownAs(t testing.TB, rights string) *quorum {
	t.Helper()
	q := own(t, 3, servers.Options{Users: []string{"locker on >secret ~* &* " + rights}})
	for i := range q.nodes {
		q.nodes[i].Username, q.nodes[i].Password = "locker", "secret"
	}
	return q
}

// hasty gives up a silent connection after a second, and its keys lapse soon.
var hasty = redlock.Config{NodeTimeout: 250 * time.Millisecond, TTL: 10 * time.Second}

// delay keeps the first command called name on its way to each node, until the
// proxies release it; what follows on its connection does as then says. The
// channel tells of each answer to it.
func (q *quorum) delay(name string, then proxy.Action) (answered <-chan struct{}) {
	late := make(chan struct{}, 1000)
	for _, p := range q.proxies {
		held := 0 // the connection; a proxy asks its rule about one message at a time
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

// reconnected returns what waits until every node has another connection.
func (q *quorum) reconnected(t testing.TB) (wait func()) {
	before := make([]int, len(q.proxies))
	for i, p := range q.proxies {
		before[i] = p.Count("HELLO")
	}
	return func() {
		t.Helper()
		eventually(t, func() error {
			for i, p := range q.proxies {
				if p.Count("HELLO") == before[i] {
					return fmt.Errorf("node %d has its old connection", i)
				}
			}
			return nil
		})
	}
}

// The releases on the first connection are lost. They are sent again on the
// next one, and overtake the SET.
func TestASETThatIsExecutedAfterItsReleaseLeavesNoKey(t *testing.T) {
	shows(t, "R1", "nothing released between failed attempts")
	for name, rights := range killing {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := ownAs(t, rights)
			m, resource, reconnected := q.manager(t, hasty), q.resource(t), q.reconnected(t)
			q.delay("SET", proxy.Cut(0))
			_, err := m.TryLock(t.Context(), resource)
			wantErr(t, err, redlock.ErrNoQuorum)
			reconnected()
			q.wantVotes(t, m, 0, 1, 2) // behind the releases
			begun := time.Now()
			for _, p := range q.proxies {
				p.Release()
			}
			q.wantVotes(t, m, 0, 1, 2)
			q.wantFree(t, resource)
			if time.Since(begun) > hasty.TTL {
				t.Error("the keys have lapsed, and nobody has released them")
			}
		})
	}
}

func TestAShorterExtendThatComesLateShortensNothing(t *testing.T) {
	shows(t, "H2", "delayed shorter EXTEND")
	q := ownAs(t, killing["without it"])
	m := q.manager(t, hasty)
	lock, reconnected := q.lock(t, m), q.reconnected(t)
	late := q.delay("EVALSHA", proxy.Pass)
	wantErr(t, lock.Extend(t.Context(), 11*time.Second), redlock.ErrNoQuorum)
	reconnected()
	eventually(t, func() error { return m.Ping(t.Context()) })
	must(t, lock.Extend(t.Context(), 25*time.Second))
	q.wantVotes(t, m, 0, 1, 2) // behind the extend
	for _, p := range q.proxies {
		p.Release()
	}
	for range q.proxies {
		await(t, late)
	}
	for i := range q.proxies {
		if left := q.keptFor(t, lock.Resource(), i); left < 11*time.Second {
			t.Errorf("node %d keeps it for %v", i, left)
		}
	}
	wantHeld(t, lock)
	must(t, lock.Unlock(t.Context()))
}

// The failed try's SET and its release come when the next try has won, on
// connections that were given up.
func TestALateReleaseOfAFailedTryTakesNothingFromTheNext(t *testing.T) {
	shows(t, "L7", "delayed DEL of an older attempt")
	q := ownAs(t, killing["without it"])
	m, resource, reconnected := q.manager(t, hasty), q.resource(t), q.reconnected(t)
	late := q.delay("SET", proxy.Pass)
	_, err := m.TryLock(t.Context(), resource)
	wantErr(t, err, redlock.ErrNoQuorum)
	reconnected()
	q.wantVotes(t, m, 0, 1, 2)
	lock, err := m.TryLock(t.Context(), resource)
	must(t, err)
	q.wantEverywhere(t, resource, lock.Token())
	for _, p := range q.proxies {
		p.Release()
	}
	for range q.proxies {
		await(t, late)
	}
	q.wantVotes(t, m, 0, 1, 2)
	q.wantEverywhere(t, resource, lock.Token())
	wantHeld(t, lock)
	must(t, lock.Unlock(t.Context()))
}

package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// brisk gives up a silent connection after four seconds.
var brisk = redlock.Config{NodeTimeout: time.Second}

// wantVotes fails unless each of the nodes soon keeps what m locks.
func (q *quorum) wantVotes(t testing.TB, m *redlock.Manager, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		eventually(t, func() error {
			lock, err := m.TryLock(t.Context(), q.resource(t))
			if err != nil {
				return err
			}
			defer lock.Unlock(t.Context())
			deadline := time.Now().Add(time.Second) // a call returns when a majority has it
			for {
				value, err := q.servers[i].Client.Get(t.Context(), lock.Resource()).Result()
				if value == lock.Token() {
					return nil
				}
				if time.Now().After(deadline) {
					return fmt.Errorf("node %d does not vote: it keeps %q (%w)", i, value, err)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
}

// A node timeout is longer than promptly allows. Of five nodes one is dead, and
// one accepts connections and answers nothing.
func TestAMinorityThatIsGoneIsNotWaitedFor(t *testing.T) {
	shows(t, "Votes", "IsLocked", "Unlock", "blackhole")
	q := own(t, 5, servers.Options{})
	m, stranger := q.manager(t, redlock.Config{}), q.open(t, redlock.Config{})
	lock := q.lock(t, m)
	q.servers[3].Kill(t)
	q.servers[4].Pause(t)
	ctx := context.Background()
	for name, call := range map[string]func() error{
		"Do": func() error {
			return m.Do(ctx, q.resource(t), func(context.Context, *redlock.Lock) error { return nil })
		},
		"Extend":   func() error { return lock.Extend(ctx, 0) },
		"IsHeld":   func() error { _, err := lock.IsHeld(ctx); return err },
		"IsLocked": func() error { _, err := m.IsLocked(ctx, lock.Resource()); return err },
		"Lock, where no connection was before": func() error {
			_, err := stranger.Lock(ctx, q.resource(t))
			return err
		},
	} {
		if err := promptly(t, call); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	err := promptly(t, func() error { _, err := stranger.TryLock(ctx, lock.Resource()); return err })
	wantErr(t, err, redlock.ErrTaken)
	must(t, promptly(t, func() error { return lock.Unlock(ctx) }))
	q.servers[3].Restart(t)
	q.servers[4].Continue(t)
	q.wantFree(t, lock.Resource())
}

func TestWithoutAMajorityEveryCallFailsInTimeAndNamesTheNodesThatAreGone(t *testing.T) {
	shows(t, "E1", "E2", "H5", "Giving up")
	q := own(t, 3, servers.Options{})
	m := q.manager(t, brisk)
	lock, free := q.lock(t, m), q.resource(t)
	until := lock.Until()
	q.servers[0].Kill(t)
	q.servers[1].Pause(t)
	for name, call := range calls(m, lock, free) {
		if name == "Unlock" {
			continue
		}
		err := promptly(t, func() error { return call(context.Background()) })
		wantErr(t, err, redlock.ErrNoQuorum)
		wantNot(t, err, redlock.ErrTaken, redlock.ErrNotHeld, context.DeadlineExceeded)
		for _, node := range q.nodes[:2] {
			if !strings.Contains(fmt.Sprint(err), node.String()) {
				t.Errorf("%s: %v does not name %s", name, err, node)
			}
		}
	}
	if !lock.Valid() || !lock.Until().Equal(until) {
		t.Errorf("calls that failed have changed the lock: it is valid until %v (%v)", lock.Until(), lock.Err())
	}
	q.servers[0].Restart(t)
	q.servers[1].Continue(t)
	q.wantVotes(t, m, 0, 1)
	must(t, lock.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
	q.wantFree(t, free)
}

// A server that is stopped executes what it has buffered when it goes on: the
// lock of that time too, which was given back meanwhile on a connection that it
// has not read from yet. Some users may have it drop the older connection,
// others may not.
func TestANodeThatWasStoppedVotesAgainAtOnceAndLeavesNoKeyOfTheTimeBetween(t *testing.T) {
	shows(t, "R1", "SIGSTOP, then SIGCONT", "nothing released between failed attempts")
	for name, rights := range killing {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := ownAs(t, rights)
			m := q.manager(t, hasty)
			held, late, failed := q.lock(t, m, redlock.WithAutoRenew()), q.resource(t), q.resource(t)
			connections := q.proxies[0].Count("HELLO")
			q.servers[0].Pause(t)
			lock, err := m.TryLock(t.Context(), late)
			must(t, err)
			must(t, lock.Unlock(t.Context()))
			q.servers[1].Pause(t)
			_, err = m.TryLock(t.Context(), failed)
			wantErr(t, err, redlock.ErrNoQuorum)
			eventually(t, func() error { // the connection is given up, and another one begun
				if q.proxies[0].Count("HELLO") == connections {
					return errors.New("the silent connection is still used")
				}
				return nil
			})
			begun := time.Now()
			q.servers[0].Continue(t)
			q.servers[1].Continue(t)
			q.wantVotes(t, m, 0, 1)
			q.wantFree(t, late)
			q.wantFree(t, failed)
			if time.Since(begun) > hasty.TTL {
				t.Error("the keys have lapsed, and nobody has released them")
			}
			q.wantEverywhere(t, held.Resource(), held.Token())
			wantHeld(t, held)
			must(t, held.Unlock(t.Context()))
		})
	}
}

func TestALockOutlivesACrashOfAllNodesThatKeepTheirData(t *testing.T) {
	shows(t, "kill and restart with data", "everything down, then up")
	q := own(t, 3, servers.Options{Durable: true})
	m := q.manager(t, brisk)
	lock := q.lock(t, m)
	for _, s := range q.servers {
		s.Kill(t)
	}
	wantErr(t, lock.Extend(t.Context(), 0), redlock.ErrNoQuorum)
	for _, s := range q.servers {
		s.Restart(t)
	}
	q.wantVotes(t, m, 0, 1, 2)
	wantHeld(t, lock)
	_, err := m.TryLock(t.Context(), lock.Resource())
	wantErr(t, err, redlock.ErrTaken)
	must(t, lock.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
}

// Of a minority that forgets the lock is healed. Nothing can tell a majority
// from nodes that never had it.
func TestALockIsLostWhenAMajorityComesBackEmpty(t *testing.T) {
	shows(t, "H5", "kill and restart empty", "FLUSHALL", "eviction")
	q := own(t, 3, servers.Options{})
	ctx, m := t.Context(), q.manager(t, brisk)
	lock := q.lock(t, m)
	for _, forget := range []func(s *servers.Server){
		func(s *servers.Server) { s.Restart(t) },
		func(s *servers.Server) { must(t, s.Client.FlushAll(ctx).Err()) },
		func(s *servers.Server) {
			must(t, s.Client.ConfigSet(ctx, "maxmemory-policy", "allkeys-random").Err())
			must(t, s.Client.ConfigSet(ctx, "maxmemory", "1").Err())
			eventually(t, func() error {
				_ = s.Client.Set(ctx, "any", "1", 0).Err() // makes room first, and fails
				if n := s.Client.DBSize(ctx).Val(); n > 0 {
					return fmt.Errorf("%d keys are left", n)
				}
				return nil
			})
			must(t, s.Client.ConfigSet(ctx, "maxmemory", "0").Err())
		},
	} {
		forget(q.servers[0])
		q.wantVotes(t, m, 0)
		must(t, lock.Extend(ctx, 0))
		q.wantEverywhere(t, lock.Resource(), lock.Token())
	}
	for i := range 2 {
		q.servers[i].Restart(t)
	}
	q.wantVotes(t, m, 0, 1)
	wantErr(t, lock.Extend(ctx, 0), redlock.ErrLost)
	wantOver(t, lock, redlock.ErrLost)
	q.wantFree(t, lock.Resource())
}

var withClock = servers.Options{Clock: true}

func TestANodeWhoseClockLeapsForwardTakesNoLockWithIt(t *testing.T) {
	shows(t, "clock step of a node")
	q := own(t, 3, withClock)
	m := q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	q.servers[0].SetClock(t, time.Hour)
	q.want(t, lock.Resource(), "", lock.Token(), lock.Token())
	_, err := m.TryLock(t.Context(), lock.Resource())
	wantErr(t, err, redlock.ErrTaken)
	must(t, lock.Extend(t.Context(), 0))
	q.wantVotes(t, m, 0)
	must(t, lock.Unlock(t.Context()))
}

func TestANodeWhoseClockLeapsBackKeepsNobodyWaiting(t *testing.T) {
	shows(t, "clock step of a node")
	q := own(t, 3, withClock)
	m, resource := q.manager(t, redlock.Config{}), q.resource(t)
	q.put(t, resource, "dead", time.Second, 0, 1, 2)
	q.servers[0].SetClock(t, -time.Hour)
	lock, err := m.Lock(t.Context(), resource)
	must(t, err)
	q.want(t, resource, "dead", lock.Token(), lock.Token())
	must(t, lock.Extend(t.Context(), 0))
	must(t, lock.Unlock(t.Context()))
}

// The server hangs up whenever the library has been idle for a second.
func TestAServersIdleTimeoutCostsNoCall(t *testing.T) {
	shows(t, "idle timeout")
	q := own(t, 3, servers.Options{Config: []string{"timeout 1"}})
	m := q.manager(t, redlock.Config{})
	for range 2 {
		before := q.proxies[0].Count("HELLO")
		eventually(t, func() error {
			if q.proxies[0].Count("HELLO") == before {
				return errors.New("the server has not hung up")
			}
			return nil
		})
		eventually(t, func() error { return m.Ping(t.Context()) })
		must(t, q.lock(t, m).Unlock(t.Context()))
	}
}

// Of the connections in the pool of an application's client half are dead, and
// nothing says which.
func TestAPoolThatIsHalfDeadCostsVotesUntilItsDeadConnectionsAreFound(t *testing.T) {
	shows(t, "C5", "half-dead pool")
	q := shared(t, 3)
	for i, p := range q.proxies {
		client := redis.NewClient(&redis.Options{Addr: p.Addr, ReadTimeout: 500 * time.Millisecond})
		defer client.Close()
		q.nodes[i] = redlock.Client(client)
		var conns []*redis.Conn
		for n := range 6 {
			conns = append(conns, client.Conn())
			must(t, conns[n].Ping(t.Context()).Err())
			if n == 2 {
				p.Silence()
			}
		}
		for _, conn := range conns {
			must(t, conn.Close()) // back to the pool
		}
	}
	m := q.open(t, redlock.Config{NodeTimeout: time.Second, TTL: 5 * time.Second})
	var tried []string
	for won := 0; won < 6; {
		tried = append(tried, q.resource(t))
		lock, err := m.TryLock(t.Context(), tried[len(tried)-1])
		if err == nil {
			err = lock.Unlock(t.Context())
		}
		if err == nil {
			won++
			continue
		}
		wantErr(t, err, redlock.ErrNoQuorum)
		wantNot(t, err, redlock.ErrTaken)
	}
	for _, resource := range tried {
		q.wantFree(t, resource)
	}
}

func TestCommandsThatArriveTwiceChangeNothing(t *testing.T) {
	shows(t, "duplicated request")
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
	must(t, lock.Extend(t.Context(), time.Hour))
	wantHeld(t, lock)
	must(t, lock.Unlock(t.Context()))
	must(t, given.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
	q.wantFree(t, given.Resource())
}

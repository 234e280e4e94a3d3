package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// No call waits for a minority of the nodes. Of five, one is dead, and one accepts connections but
// never replies.
func TestFault_MinorityDown(t *testing.T) {
	t.Parallel()
	q := own(t, 5, servers.Options{})
	m, stranger := q.manager(t, redlock.Config{}), q.open(t, redlock.Config{})
	lock := q.lock(t, m)
	q.servers[3].Kill(t)
	q.servers[4].Pause(t)
	ctx := context.Background()
	called := false
	for name, call := range map[string]func() error{
		"Do": func() error {
			return m.Do(ctx, newResource(t), func(context.Context, *redlock.Lock) error {
				called = true
				return nil
			})
		},
		"Extend":   func() error { return lock.Extend(ctx, time.Hour) },
		"IsHeld":   func() error { _, err := lock.IsHeld(ctx); return err },
		"IsLocked": func() error { _, err := m.IsLocked(ctx, lock.Resource()); return err },
		"first Lock": func() error {
			_, err := stranger.Lock(ctx, newResource(t))
			return err
		},
	} {
		if err := callWithDeadline(t, call); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	require.Equal(t, "function of Do called", called, true)
	require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
	err := callWithDeadline(t, func() error { _, err := stranger.TryLock(ctx, lock.Resource()); return err })
	require.ErrorIs(t, err, redlock.ErrTaken)
	require.NoError(t, callWithDeadline(t, func() error { return lock.Unlock(ctx) }))
	q.servers[3].Restart(t)
	q.servers[4].Continue(t)
	q.wantFree(t, lock.Resource())
}

// Without a majority, every call returns ErrNoQuorum, names the failed nodes, and changes nothing.
func TestFault_MajorityDown(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{})
	m := q.manager(t, timeout250ms)
	lock, free := q.lockRetrying(t, m), newResource(t)
	until := lock.Until()
	q.servers[0].Kill(t)
	q.servers[1].Pause(t)
	for name, call := range calls(m, lock, free) {
		if name == "Unlock" {
			continue
		}
		err := callWithDeadline(t, func() error { return call(context.Background()) })
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.NotErrorIs(t, err, redlock.ErrTaken, redlock.ErrNotHeld, context.DeadlineExceeded)
		for _, node := range q.nodes[:2] {
			if !strings.Contains(fmt.Sprint(err), node.String()) {
				t.Errorf("%s: %v does not name %s", name, err, node)
			}
		}
	}
	if !lock.Valid() || !lock.Until().Equal(until) {
		t.Errorf("Until = %v and Err = %v, want the lock to be unchanged", lock.Until(), lock.Err())
	}
	q.servers[0].Restart(t)
	q.servers[1].Continue(t)
	q.wantVotes(t, m, 0, 1)
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
	q.wantFree(t, lock.Resource())
	q.wantFree(t, free)
}

// A server that resumes after SIGSTOP votes again. It executes the acquires that it has buffered, and
// their keys are released, with or without the permission for CLIENT KILL.
func TestFault_PausedServer(t *testing.T) {
	t.Parallel()
	for name, permissions := range killPermissions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := ownAs(t, permissions)
			m := q.manager(t, timeout250ms)
			held, late, failed := q.lockRetrying(t, m, redlock.WithAutoRenew()), newResource(t), newResource(t)
			connections := q.proxies[0].Count("HELLO")
			q.servers[0].Pause(t)
			lock := acquireRetrying(t, m, late)
			require.NoError(t, retryNoQuorum(t, lock.Unlock))
			q.servers[1].Pause(t)
			_, err := m.TryLock(t.Context(), failed)
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.Eventually(t, func() error { // the manager replaces the silent connection
				if q.proxies[0].Count("HELLO") == connections {
					return errors.New("the silent connection is still used")
				}
				return nil
			})

			q.servers[0].Continue(t)
			q.servers[1].Continue(t)
			q.wantVotes(t, m, 0, 1)
			q.wantFree(t, late)
			q.wantFree(t, failed)

			q.wantEverywhere(t, held.Resource(), held.Token())
			require.NoError(t, retryNoQuorum(t, checkHeld(held)))
			require.NoError(t, retryNoQuorum(t, held.Unlock))
		})
	}
}

// A lock survives a crash of all servers if they keep their data.
func TestFault_RestartWithData(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{Durable: true})
	m := q.manager(t, timeout1s)
	lock := q.lockRetrying(t, m)
	for _, s := range q.servers {
		s.Kill(t)
	}
	require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrNoQuorum)
	for _, s := range q.servers {
		s.Restart(t)
	}
	q.wantVotes(t, m, 0, 1, 2)
	require.NoError(t, retryNoQuorum(t, checkHeld(lock)))
	requirelock.Taken(t, open(t, q.nodes...), lock.Resource())
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
	q.wantFree(t, lock.Resource())
}

// A key that a minority loses by restart, FLUSHALL or eviction is repaired. If a majority loses it,
// the lock is lost.
func TestFault_DataLoss(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{})
	ctx, m := t.Context(), q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	for _, forget := range []func(s *servers.Server){
		func(s *servers.Server) { s.Restart(t) },
		func(s *servers.Server) { require.NoError(t, s.Client.FlushAll(ctx).Err()) },
		func(s *servers.Server) {
			require.NoError(t, s.Client.ConfigSet(ctx, "maxmemory-policy", "allkeys-random").Err())
			require.NoError(t, s.Client.ConfigSet(ctx, "maxmemory", "1").Err())
			require.Eventually(t, func() error {
				_ = s.Client.Set(ctx, "any", "1", 0).Err() // makes room first, and fails
				if n := s.Client.DBSize(ctx).Val(); n > 0 {
					return fmt.Errorf("%d keys are left", n)
				}
				return nil
			})
			require.NoError(t, s.Client.ConfigSet(ctx, "maxmemory", "0").Err())
		},
	} {
		forget(q.servers[0])
		q.wantVotes(t, m, 0)
		require.NoError(t, lock.Extend(ctx, 0))
		q.wantEverywhere(t, lock.Resource(), lock.Token())
	}
	q.servers[1].Kill(t) // or the manager could repair the first server before the second has lost the key
	for i := range 2 {
		q.servers[i].Restart(t)
	}
	q.wantVotes(t, m, 0, 1)
	require.ErrorIs(t, lock.Extend(ctx, 0), redlock.ErrLost)
	requirelock.Ended(t, lock, redlock.ErrLost)
	q.wantFree(t, lock.Resource())
}

// The manager reconnects by itself to a server that closes idle connections.
func TestFault_IdleTimeout(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{})
	m := q.manager(t, redlock.Config{})
	setTimeout := func(seconds string) {
		for _, s := range q.servers { // a server may close this connection too
			require.Eventually(t, func() error { return s.Client.ConfigSet(t.Context(), "timeout", seconds).Err() })
		}
	}
	for range 2 {
		before := q.proxies[0].Count("HELLO")
		setTimeout("1")
		require.Eventually(t, func() error {
			if q.proxies[0].Count("HELLO") == before {
				return errors.New("the server has not hung up")
			}
			return nil
		})
		setTimeout("0") // or a server could hang up again with a request in flight
		require.Eventually(t, func() error { return m.Ping(t.Context()) })
		require.NoError(t, cycle(t.Context(), m, newResource(t)))
		q.wantVotes(t, m, 0, 1, 2)
	}
}

// A process without free file descriptors keeps using its connections, reports why it cannot open new
// ones, and recovers.
func TestFault_NoFileDescriptors(t *testing.T) {
	t.Parallel()
	q, resource := shared(t, 3), newResource(t)
	p := q.startProcess(t, processSpec{Resource: resource, NodeTimeout: require.Deadline, TTL: longTTL})
	acquired := p.do(t, "trylock")
	require.NoError(t, acquired.err())
	q.wantEverywhere(t, resource, acquired.Token)
	require.NoError(t, p.do(t, "maxfiles 3").err())
	require.NoError(t, p.do(t, "extend").err())
	for _, node := range q.proxies {
		node.Reset()
	}
	require.Eventually(t, func() error {
		if result := p.do(t, "extend"); !result.Valid || strings.Count(result.Error, "too many open files") < 2 {
			return fmt.Errorf("extend = %+v, want a valid lock and the cause for two nodes", result)
		}
		return nil
	})
	require.NoError(t, p.do(t, "maxfiles 256").err())
	require.Eventually(t, func() error { return p.do(t, "extend").err() })
	require.NoError(t, p.do(t, "unlock").err())
	q.wantFree(t, resource)
}

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// withReplicas starts three masters, whose votes need the acknowledgment of one replica each.
func withReplicas(t *testing.T) (q *quorum, replicas []*servers.Server) {
	t.Helper()
	return withDistantReplicas(t, 0)
}

// withDistantReplicas is withReplicas with a round trip of rtt between master and replica.
func withDistantReplicas(t *testing.T, rtt time.Duration) (q *quorum, replicas []*servers.Server) {
	t.Helper()
	q = own(t, 6, servers.Options{Config: []string{"repl-diskless-sync-delay 0", "repl-ping-replica-period 1"}})
	replicas = q.servers[3:]
	q.servers, q.proxies, q.nodes = q.servers[:3], q.proxies[:3], q.nodes[:3]
	for i, master := range q.servers {
		q.nodes[i].Replicas = 1
		relay := proxy.StartRelay(t, master.Addr, rtt)
		require.NoError(t, replicas[i].Client.Do(t.Context(), "REPLICAOF", "127.0.0.1", relay.Port).Err())
	}
	for _, master := range q.servers {
		awaitInfo(t, master, "state=online")
	}
	return q, replicas
}

// A grant counts only if the replicas acknowledge it. Otherwise its key is released.
func TestReplicas_Acquire(t *testing.T) {
	t.Parallel()
	q, replicas := withReplicas(t)
	m := q.manager(t, timeout1s)
	replicas[0].Pause(t)
	lock := acquireRetrying(t, m, newResource(t)) // the others are a majority
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
	replicas[1].Pause(t)
	resource, kept := newResource(t), newResource(t)
	_, err := m.TryLock(t.Context(), resource)
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	require.NotErrorIs(t, err, redlock.ErrTaken)
	q.put(t, kept, "mine", longTTL, 0, 1, 2)
	_, err = m.Resume(t.Context(), kept, "mine")
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	for _, replica := range replicas[:2] {
		replica.Continue(t)
	}
	q.wantVotes(t, m, 0, 1, 2)
	q.wantFree(t, resource)
}

// An extension counts only if the replicas acknowledge it. That also holds on a new connection, when
// the masters already have the TTL and WAIT would have no write to wait for.
func TestReplicas_Extend(t *testing.T) {
	t.Parallel()
	q, replicas := withReplicas(t)
	m := q.manager(t, timeout1s)
	lock := q.lockRetrying(t, m)
	for _, replica := range replicas {
		replica.Pause(t)
	}
	for _, ttl := range []time.Duration{2 * time.Hour, time.Hour} {
		require.ErrorIs(t, lock.Extend(t.Context(), ttl), redlock.ErrNoQuorum)
		for _, p := range q.proxies {
			p.Reset()
		}
		require.Eventually(t, func() error { return m.Ping(t.Context()) })
	}
	for _, replica := range replicas {
		replica.Continue(t)
	}
	require.Eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
	require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
}

// burst has n callers acquire and release distinct resources at once. It returns their errors.
func burst(t *testing.T, m *redlock.Manager, n int) []error {
	errs := make([]error, n)
	start := make(chan struct{})
	var callers sync.WaitGroup
	for i := range n {
		resource := newResource(t)
		callers.Go(func() {
			<-start
			lock, err := m.TryLock(t.Context(), resource)
			if err == nil {
				err = lock.Unlock(t.Context())
			}
			errs[i] = err
		})
	}
	close(start)
	callers.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// Concurrent writes share a WAIT, so a distant replica does not serialize the callers.
func TestReplicas_SharedWait(t *testing.T) {
	t.Parallel()
	const callers = 256
	q, _ := withDistantReplicas(t, 3*time.Millisecond)
	m := q.manager(t, redlock.Config{Nodes: q.nodes[:1]})
	wantNoErrors(t, burst(t, m, callers))
	if n := q.proxies[0].Count("WAIT"); n == 0 || n > callers/2 {
		t.Errorf("%d WAIT commands for %d callers, want 1 to %d", n, callers, callers/2)
	}
}

// With a dead replica, acquires fail with that cause and leave no backlog on the master.
func TestReplicas_Dead(t *testing.T) {
	t.Parallel()
	const callers = 256
	q, replicas := withDistantReplicas(t, 3*time.Millisecond)
	m := openDefault(t, q.nodes[0])
	require.Eventually(t, func() error { return errors.Join(burst(t, m, 1)...) })
	replicas[0].Kill(t)
	waits := q.proxies[0].Count("WAIT")
	errs := burst(t, m, callers)
	if len(errs) != callers {
		t.Fatalf("%d of %d callers failed, want all", len(errs), callers)
	}
	for _, err := range errs {
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
	}
	require.NoError(t, retryNoQuorum(t, m.Ping)) // a backlog of one WAIT per caller would take minutes
	require.Between(t, "WAIT commands", q.proxies[0].Count("WAIT")-waits, 1, callers/2)

	// A call of m may time out before its WAIT does, and then does not learn the cause.
	unhurried := open(t, q.nodes[0])
	failed := async(func() error { return cycle(t.Context(), unhurried, newResource(t)) })
	require.Eventually(t, func() error {
		if len(failed) > 0 {
			return nil
		}
		return errors.Join(errors.New("TryLock has not returned"), timeOutBlocked(t, q.servers[0]))
	})
	require.ErrorContains(t, <-failed, "replica")
	require.Eventually(t, func() error {
		n, err := q.servers[0].Client.DBSize(t.Context()).Result()
		if n > 0 {
			return fmt.Errorf("%d keys are left", n)
		}
		return err
	})
	stats, err := q.servers[0].Client.Info(t.Context(), "stats").Result()
	require.NoError(t, err)
	if !strings.Contains(stats, "expired_keys:0\r") {
		t.Error("the keys of failed acquires expired instead of being released")
	}
}

// timeOutBlocked ends the blocking commands on s as their timeouts would.
func timeOutBlocked(t *testing.T, s *servers.Server) error {
	clients, err := s.Client.ClientList(t.Context()).Result()
	for line := range strings.Lines(clients) {
		if strings.Contains(line, " flags=b ") {
			id := strings.TrimPrefix(strings.Fields(line)[0], "id=")
			err = errors.Join(err, s.Client.Do(t.Context(), "CLIENT", "UNBLOCK", id, "TIMEOUT").Err())
		}
	}
	return err
}

func wantNoErrors(t *testing.T, errs []error) {
	t.Helper()
	if len(errs) > 0 {
		t.Fatalf("%d callers failed, the first with: %v", len(errs), errs[0])
	}
}

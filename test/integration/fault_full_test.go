//go:build full

package integration

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

var withClock = servers.Options{Clock: true}

// A lock survives a forward step of one server's clock, which expires its key there.
func TestFault_ClockStepForward(t *testing.T) {
	t.Parallel()
	q := own(t, 3, withClock)
	m := q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	q.servers[0].SetClock(t, time.Hour)
	q.want(t, lock.Resource(), "", lock.Token(), lock.Token())
	_, err := m.TryLock(t.Context(), lock.Resource())
	require.ErrorIs(t, err, redlock.ErrTaken)
	require.NoError(t, lock.Extend(t.Context(), 0))
	q.wantVotes(t, m, 0)
	require.NoError(t, lock.Unlock(t.Context()))
}

// A key that outlasts its TTL, because one server's clock has stepped back, does not delay a waiter.
func TestFault_ClockStepBack(t *testing.T) {
	t.Parallel()
	q := own(t, 3, withClock)
	m, resource := q.manager(t, redlock.Config{}), newResource(t)
	q.put(t, resource, "dead", longTTL, 0, 1, 2)
	q.servers[0].SetClock(t, -time.Hour)
	q.expire(t, resource, time.Second, 1, 2)
	lock, err := m.Lock(t.Context(), resource, redlock.WithWait(require.Deadline))
	require.NoError(t, err)
	q.want(t, resource, "dead", lock.Token(), lock.Token())
	require.NoError(t, lock.Extend(t.Context(), 0))
	require.NoError(t, lock.Unlock(t.Context()))
}

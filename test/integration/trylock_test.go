package integration

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// TryLock needs a majority of the nodes. Its error distinguishes a holder from an outage, and a failed
// attempt leaves no key.
func TestTryLock_Quorum(t *testing.T) {
	t.Parallel()
	q := shared(t, 5)
	for _, c := range []struct {
		nodes, taken, dead int // the first nodes have another holder, and the last are dead
		want, other        error
	}{
		{3, 1, 0, nil, nil},
		{3, 2, 0, redlock.ErrTaken, redlock.ErrNoQuorum},
		{4, 1, 0, nil, nil},
		{4, 2, 0, redlock.ErrTaken, redlock.ErrNoQuorum},
		{5, 2, 0, nil, nil},
		{5, 0, 2, nil, nil},
		{5, 3, 2, redlock.ErrTaken, redlock.ErrNoQuorum},
		{5, 0, 3, redlock.ErrNoQuorum, redlock.ErrTaken},
		{5, 2, 1, redlock.ErrNoQuorum, redlock.ErrTaken}, // the dead node could change the outcome
	} {
		resource := newResource(t)
		for i := range c.taken {
			q.put(t, resource, "someone", longTTL, i)
		}
		m := q.manager(t, redlock.Config{Nodes: q.nodes[:c.nodes]})
		for i := range c.dead {
			q.cut(4 - i)
		}
		lock, err := m.TryLock(t.Context(), resource)
		if !errors.Is(err, c.want) || c.other != nil && errors.Is(err, c.other) {
			t.Errorf("%+v: TryLock = %v", c, err)
		}
		if err == nil {
			require.NoError(t, lock.Unlock(t.Context()))
		}
		q.restore(t)
		left := slices.Repeat([]string{"someone"}, c.taken)
		q.want(t, resource, append(left, make([]string, 5-c.taken)...)...)
	}
}

// The nodes store a lock with its TTL, rounded up to whole milliseconds. A TTL that would be 0ms is
// rejected.
func TestTryLock_TTL(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	for _, c := range []struct{ config, option, want time.Duration }{
		{0, 0, 10 * time.Second},
		{40 * time.Second, 0, 40 * time.Second},
		{40 * time.Second, 90*time.Second - 1, 90 * time.Second},
	} {
		cfg := patient(redlock.Config{Nodes: q.nodes})
		cfg.TTL = c.config
		m := openConfig(t, cfg)
		q.wantVotes(t, m, 0, 1, 2) // connects, which must not use up the TTL
		start := time.Now()
		lock := q.lock(t, m, redlock.WithTTL(c.option))
		require.Equal(t, "TTL", lock.TTL(), c.want)
		pttl := q.pttl(t, lock.Resource(), 0)
		require.Between(t, "PTTL", pttl, c.want-time.Since(start)-2*time.Millisecond, c.want)
		requirelock.ConfigError(t, lock.Extend(t.Context(), time.Nanosecond), "ttl")
		requirelock.Held(t, lock)
		closeManager(t, m)
	}
}

// TryLock fails if the grants arrive in time, but the process is paused and reads them after the TTL.
func TestTryLock_ProcessPaused(t *testing.T) {
	t.Parallel()
	q, resource := shared(t, 3), newResource(t)
	p := q.startProcess(t, processSpec{Resource: resource, NodeTimeout: require.Deadline, TTL: time.Second})
	m := q.manager(t, redlock.Config{})
	granted := q.hold(proxy.ToClient, "SET", 0, 1, 2)
	p.send(t, "trylock")
	require.Receive(t, "the grants", granted)
	p.pause(t)
	q.restore(t)
	next, err := m.Lock(t.Context(), resource, redlock.WithWait(require.Deadline))
	require.NoError(t, err)
	p.resume(t)
	require.ErrorContains(t, p.receive(t).err(), "no quorum")
	requirelock.Held(t, next)
	require.NoError(t, next.Unlock(t.Context()))
	q.wantFree(t, resource)
}

// TryLock needs one round trip to report a held lock or a key of the wrong type.
func TestTryLock_OneRoundTrip(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		q := sharedOf(t, kind, 3)
		held := newResource(t)
		q.put(t, held, "other", longTTL, 0)
		list := newResource(t)
		require.NoError(t, q.servers[0].Client.RPush(t.Context(), list, "item").Err())
		defer q.drop(t, list, 0)
		m := open(t, q.nodes[0])
		require.NoError(t, m.Ping(t.Context()))

		// A heartbeat or a late check for a load balancer can fall into any call, so their commands do not count.
		commands := func() int {
			isCheck := func(name string) bool { return name == "INFO" || name == "HELLO" || name == "PING" }
			return len(slices.DeleteFunc(q.proxies[0].Commands(), isCheck))
		}
		tryLock := func(resource string) error {
			before := commands()
			_, err := m.TryLock(t.Context(), resource)
			require.Equal(t, "commands", commands()-before, 1)
			return err
		}
		require.ErrorIs(t, tryLock(held), redlock.ErrTaken)
		requirelock.ConfigError(t, tryLock(list), "resource")
	})
}

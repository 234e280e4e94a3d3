package integration

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// A resumed lock is valid for as long as a majority keeps it. Resume fails without such a majority.
func TestResume_Validity(t *testing.T) {
	t.Parallel()
	q := shared(t, 5)
	ctx, m := t.Context(), q.manager(t, redlock.Config{TTL: time.Minute, DriftFactor: 0.1})
	for _, c := range []struct {
		kept []time.Duration // by each node; 0: no expiry, negative: under another token
		want time.Duration   // 0: no expiry
	}{
		{[]time.Duration{5 * time.Hour, time.Hour, 4 * time.Hour, 2 * time.Hour, 3 * time.Hour}, 3 * time.Hour},
		{[]time.Duration{5 * time.Hour, -1, 4 * time.Hour, -1, 3 * time.Hour}, 3 * time.Hour},
		{[]time.Duration{0, time.Hour, 0, 2 * time.Hour, 0}, 0},
	} {
		resource := newResource(t)
		for i, ttl := range c.kept {
			if ttl < 0 {
				q.put(t, resource, "another's", longTTL, i)
			} else {
				q.put(t, resource, "mine", ttl, i)
			}
		}
		lock, err := m.Resume(ctx, resource, "mine")
		require.NoError(t, err)
		if most := c.want * 9 / 10; c.want > 0 && (lock.Remaining() > most || lock.Remaining() < most-time.Minute) {
			t.Errorf("%v: Remaining = %v, want %v", c.kept, lock.Remaining(), most)
		}
		if c.want == 0 && (lock.TTL() != 0 || !lock.Until().IsZero()) {
			t.Errorf("%v: TTL = %v and Until = %v, want no expiry", c.kept, lock.TTL(), lock.Until())
		}
		_, err = m.Resume(ctx, resource, "mine")
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		require.NoError(t, lock.Unlock(ctx))
	}
	resource := newResource(t)
	q.put(t, resource, "mine", longTTL, 0, 1)
	_, err := m.Resume(ctx, resource, "mine")
	require.ErrorIs(t, err, redlock.ErrNotHeld)
	q.cut(2)
	_, err = m.Resume(ctx, resource, "mine")
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
}

// The lock of a killed process stays held, and can be resumed with its token.
func TestResume_AfterCrash(t *testing.T) {
	t.Parallel()
	q, resource := shared(t, 3), newResource(t)
	p := q.startProcess(t, processSpec{Resource: resource, NodeTimeout: require.Deadline, TTL: longTTL})
	before := p.do(t, "trylock")
	require.NoError(t, before.err())
	q.wantEverywhere(t, resource, before.Token)
	require.NoError(t, p.Process.Kill())
	m := q.manager(t, redlock.Config{})
	requirelock.Taken(t, m, resource)
	lock, err := m.Resume(t.Context(), resource, before.Token, redlock.WithTTL(time.Hour))
	require.NoError(t, err)
	require.NoError(t, lock.Extend(t.Context(), 0))
	require.Equal(t, "TTL", lock.TTL(), time.Hour)
	require.Between(t, "Remaining", lock.Remaining(), 50*time.Minute, time.Hour)
	require.NoError(t, lock.Unlock(t.Context()))
	q.wantFree(t, resource)
}

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Extend and ExtendBy lengthen the validity and the keys' TTL, and never shorten them.
func TestExtend_NeverShortens(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	ctx, lock := t.Context(), q.lock(t, q.manager(t, redlock.Config{TTL: time.Minute}))
	moved := func(by, least time.Duration, extend func() error) {
		t.Helper()
		old := lock.Until()
		require.NoError(t, extend())
		require.Between(t, "change of Until", lock.Until().Sub(old), least, by)
	}
	moved(time.Hour, 50*time.Minute, func() error { return lock.Extend(ctx, time.Hour) })
	moved(0, 0, func() error { return lock.Extend(ctx, 0) })
	moved(0, 0, func() error { return lock.Extend(ctx, 30*time.Minute) })
	moved(time.Hour+time.Second, time.Hour-time.Second, func() error { return lock.ExtendBy(ctx, time.Hour) })
	require.Equal(t, "TTL", lock.TTL(), time.Minute)
	require.Eventually(t, func() error {
		for i := range q.servers {
			if left := q.pttl(t, lock.Resource(), i); left < lock.Remaining() {
				return fmt.Errorf("node %d: PTTL = %v, want at least the validity", i, left)
			}
		}
		return nil
	})
}

// An Extend or IsHeld without a quorum leaves the lock valid and unchanged.
func TestExtend_NoQuorum(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(t *testing.T, q *quorum, resource string){
		"dead majority": func(_ *testing.T, q *quorum, _ string) { q.cut(0, 1) },
		"lost replies":  func(_ *testing.T, q *quorum, _ string) { q.hold(proxy.ToClient, "EVAL", 0, 1) },
		"lost requests": func(_ *testing.T, q *quorum, _ string) { q.hold(proxy.ToServer, "EVAL", 0, 1) },
		"one stolen, one dead": func(t *testing.T, q *quorum, resource string) {
			q.put(t, resource, "thief", longTTL, 0)
			q.cut(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			lock := q.lockRetrying(t, q.manager(t, timeout250ms))
			until := lock.Until()
			harm(t, q, lock.Resource())
			for _, call := range []func() error{
				func() error { return lock.Extend(t.Context(), time.Hour) },
				func() error { _, err := lock.IsHeld(t.Context()); return err },
			} {
				err := callWithDeadline(t, call)
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.NotErrorIs(t, err, redlock.ErrNotHeld, context.DeadlineExceeded) // a node's time-out is not the caller's
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			require.ErrorIs(t, lock.Extend(ctx, time.Hour), context.Canceled)
			if !lock.Valid() || !lock.Until().Equal(until) {
				t.Errorf("Until = %v and Err = %v, want a lock that is valid until %v", lock.Until(), lock.Err(), until)
			}
			q.restore(t)
			require.Eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
			require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
			require.NoError(t, retryNoQuorum(t, lock.Unlock))
		})
	}
}

// Extend and IsHeld return ErrLost when too many nodes lack the key for a majority: two of three, or
// two of four.
func TestExtend_Lost(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 4} {
		q := shared(t, n)
		m := q.manager(t, redlock.Config{})
		for _, ask := range []func(lock *redlock.Lock) error{
			func(lock *redlock.Lock) error { return lock.Extend(t.Context(), 0) },
			func(lock *redlock.Lock) error { _, err := lock.IsHeld(t.Context()); return err },
		} {
			lock := q.lock(t, m)
			q.drop(t, lock.Resource(), 0)
			requirelock.Held(t, lock)
			q.wantEverywhere(t, lock.Resource(), lock.Token()) // a later repair would undo the next drop
			q.drop(t, lock.Resource(), 0, 1)
			require.ErrorIs(t, ask(lock), redlock.ErrLost)
			requirelock.Ended(t, lock, redlock.ErrLost)
			q.wantFree(t, lock.Resource())
		}
	}
}

// A server whose memory is full grants no new lock, but still extends and releases those that it has.
func TestExtend_FullMemory(t *testing.T) {
	t.Parallel()
	q := own(t, 1, servers.Options{})
	lock, err := q.manager(t, redlock.Config{}).TryLock(t.Context(), newResource(t), redlock.WithTTL(time.Minute))
	require.NoError(t, err)
	defer replyFaults["OOM"].begin(t, q.servers[0])()
	for _, ttl := range []time.Duration{time.Hour, time.Minute} {
		require.NoError(t, lock.Extend(t.Context(), ttl))
		if left := q.servers[0].Client.PTTL(t.Context(), lock.Resource()).Val(); left <= time.Minute {
			t.Errorf("after Extend(%v): PTTL = %v, want about an hour", ttl, left)
		}
	}
	require.NoError(t, lock.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
}

package integration

import (
	"context"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// The validity is the TTL minus clock drift and margin, counted from before the request.
func TestLease_Validity(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{TTL: time.Minute, Margin: 3 * time.Second, DriftFactor: 0.25})
	from := time.Now()
	sent := q.hold(proxy.ToServer, "SET", 0, 1, 2)
	var lock *redlock.Lock
	acquired := async(func() (err error) {
		lock, err = m.TryLock(t.Context(), newResource(t))
		return err
	})
	require.Receive(t, "the requests", sent)
	to := time.Now() // the replies come after this, which must not lengthen the validity
	q.restore(t)
	require.NoError(t, require.Receive(t, "TryLock", acquired))
	validity := 45*time.Second - 2*time.Millisecond - 3*time.Second
	if until := lock.Until(); until.Before(from.Add(validity)) || until.After(to.Add(validity)) {
		t.Errorf("Until = %v, want %v to %v", until, from.Add(validity), to.Add(validity))
	}
}

// A local timer ends the lock at the end of its validity, although no node is reachable.
func TestLease_ExpiresLocally(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{TTL: shortTTL})
	var extended *redlock.Lock
	require.Eventually(t, func() error {
		extended = acquireRetrying(t, m, newResource(t))
		return extended.ExtendBy(t.Context(), shortTTL)
	})
	plain := acquireRetrying(t, m, newResource(t))
	q.cut(0, 1, 2)
	for _, lock := range []*redlock.Lock{plain, extended} {
		ctx, until := lock.Context(t.Context()), lock.Until()
		time.Sleep(time.Until(until) - 5*time.Millisecond)
		for lock.Valid() { // a call that begins after the end must not find it valid
			if began := time.Now(); lock.Valid() && !began.Before(until) {
				t.Errorf("Valid = true %v after Until", began.Sub(until))
			}
		}
		requirelock.Ended(t, lock, redlock.ErrExpired)
		require.Receive(t, "the cancellation", ctx.Done())
		require.ErrorIs(t, context.Cause(ctx), redlock.ErrExpired)
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrExpired)
	}
}

// endings are the ways to end a lock, by their cause.
var endings = map[error]func(t *testing.T, q *quorum, lock *redlock.Lock){
	redlock.ErrReleased: func(t *testing.T, _ *quorum, lock *redlock.Lock) {
		require.NoError(t, lock.Unlock(t.Context()))
	},
	redlock.ErrExpired: func(t *testing.T, _ *quorum, lock *redlock.Lock) {
		require.Receive(t, "the end of the lock", lock.Done())
	},
	redlock.ErrLost: func(t *testing.T, q *quorum, lock *redlock.Lock) {
		q.put(t, lock.Resource(), "thief", longTTL, 0, 1)
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrLost)
	},
}

// Every call on a lock that was released, has expired or was lost returns that cause without a
// request: with all nodes unreachable, a request would end in ErrNoQuorum.
func TestLease_Ended(t *testing.T) {
	t.Parallel()
	for reason, end := range endings {
		t.Run(reason.Error(), func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			ctx, m := t.Context(), q.manager(t, redlock.Config{})
			var lock *redlock.Lock
			if reason == redlock.ErrExpired {
				lock = acquireRetrying(t, m, newResource(t), redlock.WithTTL(shortTTL))
			} else {
				lock = q.lock(t, m)
			}
			within := lock.Context(ctx)
			end(t, q, lock)
			require.Receive(t, "the cancellation", within.Done())
			require.ErrorIs(t, context.Cause(within), reason)
			q.cut(0, 1, 2)
			_, isHeldErr := lock.IsHeld(ctx)
			for _, err := range []error{
				lock.Extend(ctx, time.Minute), lock.ExtendBy(ctx, time.Minute), isHeldErr, lock.Unlock(ctx),
			} {
				require.ErrorIs(t, err, reason, redlock.ErrNotHeld)
				require.NotErrorIs(t, err, redlock.ErrNoQuorum)
			}
			requirelock.Ended(t, lock, reason)
			q.restore(t)
			if reason == redlock.ErrLost {
				q.want(t, lock.Resource(), "thief", "thief", "")
				return
			}
			q.wantFree(t, lock.Resource())
		})
	}
}

// A process that was paused for longer than the TTL finds its lock expired, and does not disturb the
// next holder.
func TestLease_ProcessPaused(t *testing.T) {
	t.Parallel()
	q, resource := shared(t, 3), newResource(t)
	p := q.startProcess(t, processSpec{Resource: resource, NodeTimeout: require.Deadline, TTL: time.Second})
	require.Eventually(t, func() error { return p.do(t, "trylock").err() })
	p.pause(t)
	next, err := q.manager(t, redlock.Config{}).Lock(t.Context(), resource, redlock.WithWait(require.Deadline))
	require.NoError(t, err)
	p.send(t, "extend")
	p.resume(t)
	result := p.receive(t)
	require.Equal(t, "Valid after the pause", result.Valid, false)
	require.ErrorContains(t, result.err(), "expired")
	require.ErrorContains(t, p.do(t, "unlock").err(), "expired")
	requirelock.Held(t, next)
	require.NoError(t, next.Unlock(t.Context()))
}

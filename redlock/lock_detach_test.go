package redlock_test

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// Detach ends a lock locally and leaves its keys to the manager that resumes it, also after Close.
func TestDetach_KeepsKeys(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{
		"plain": nil, "renewed": {redlock.WithAutoRenew()}, "no expiry": {redlock.WithNoExpiry()},
		"chosen token": {redlock.WithToken("mine")},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				lock := r.mustLock(r.Manager, "a", opts...)
				require.NoError(t, lock.Detach())
				requirelock.Ended(t, lock, redlock.ErrReleased)
				require.ErrorContains(t, lock.Unlock(t.Context()), "detached")
				require.Equal(t, "len(Held)", len(r.Held()), 0)
				successor, err := r.newManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token())
				require.NoError(t, err)
				require.NoError(t, r.Close(t.Context()))
				faketime.Advance(time.Second)
				r.requireKeys("a", 3)
				r.mustUnlock(successor)
				r.requireKeys("a", 0)
			})
		})
	}
}

// A detached lock is not released even on a node that did not reply to its acquire.
func TestDetach_AcquireInDoubt(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[2].Pause()
		first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"))
		r.mustUnlock(first)
		second := r.mustLock(r.Manager, "a", redlock.WithToken("mine"))
		faketime.Advance(3 * time.Second)
		require.NoError(t, second.Detach())
		r.nodes[2].Resume()
		r.nodes[2].Set("a", "mine", time.Minute) // as a repair by its successor would
		faketime.Advance(cleanupTime)
		r.requireKeys("a", 3)
		faketime.Advance(time.Minute) // else Close reports the key, which may be that of the first lock
	})
}

// A lock without expiry that is detached at once has no expiry on a slower node either.
func TestDetach_NoExpirySlowNode(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[2].SetDelay(rtt/2, rtt/2)
		lock, err := r.TryLock(t.Context(), "a", redlock.WithNoExpiry())
		require.NoError(t, err)
		require.NoError(t, lock.Detach())
		faketime.Advance(time.Minute)
		r.requireKeys("a", 3)
	})
}

// Detach reports why a lock has already ended.
func TestDetach_EndedLock(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		faketime.Advance(lock.TTL())
		require.ErrorIs(t, lock.Detach(), redlock.ErrExpired)
	})
}

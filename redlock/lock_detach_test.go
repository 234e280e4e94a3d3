package redlock_test

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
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
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", opts...)
				require.NoError(t, lock.Detach())
				requirelock.Ended(t, lock, redlock.ErrReleased)
				require.ErrorContains(t, lock.Unlock(t.Context()), "detached")
				require.Equal(t, "len(Held)", len(r.Held()), 0)
				successor, err := r.NewManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token())
				require.NoError(t, err)
				require.NoError(t, r.Close(t.Context()))
				faketime.Advance(time.Second)
				r.RequireKeys("a", 3)
				r.MustUnlock(successor)
				r.RequireKeys("a", 0)
			})
		})
	}
}

// A detached lock is not released even on a node that did not reply to its acquire.
func TestDetach_AcquireInDoubt(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[2].Pause()
		first := r.MustLock(r.Manager, "a", redlock.WithToken("mine"))
		r.MustUnlock(first)
		second := r.MustLock(r.Manager, "a", redlock.WithToken("mine"))
		faketime.Advance(3 * time.Second)
		require.NoError(t, second.Detach())
		r.Nodes[2].Resume()
		r.Nodes[2].Set("a", "mine", time.Minute) // as a repair by its successor would
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 3)
		faketime.Advance(time.Minute) // else Close reports the key, which may be that of the first lock
	})
}

// A lock without expiry that is detached at once has no expiry on a slower node either.
func TestDetach_NoExpirySlowNode(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[2].SetDelay(rig.RTT/2, rig.RTT/2)
		lock, err := r.TryLock(t.Context(), "a", redlock.WithNoExpiry())
		require.NoError(t, err)
		require.NoError(t, lock.Detach())
		faketime.Advance(time.Minute)
		r.RequireKeys("a", 3)
	})
}

// Detach reports why a lock has already ended.
func TestDetach_EndedLock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		faketime.Advance(lock.TTL())
		require.ErrorIs(t, lock.Detach(), redlock.ErrExpired)
	})
}

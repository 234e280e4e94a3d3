package redlock_test

import (
	"context"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// errHookContext is a context that calls f in Err.
type errHookContext struct {
	context.Context
	f func()
}

func (c errHookContext) Err() error {
	c.f()
	return c.Context.Err()
}

// A call that races Unlock reports the release, and does not blame the nodes.
func TestIsHeld_RacingUnlock(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		lock := r.mustLock(r.Manager, "a")
		// IsHeld reads the context's error after the lock's.
		ctx := errHookContext{t.Context(), sync.OnceFunc(func() { r.mustUnlock(lock) })}
		_, err := lock.IsHeld(ctx)
		require.ErrorIs(t, err, redlock.ErrReleased)
	})
}

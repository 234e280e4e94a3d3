package redlock_test

import (
	"errors"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// A semaphore grants each of its permits once, and a released one again.
func TestTryLock_Permits(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		permits := redlock.WithPermits(2)
		other := r.newManager(redlock.Config{})
		first := r.mustLock(r.Manager, "a", permits)
		r.mustLock(other, "a", permits)
		r.requireKeys("a:0", 3)
		r.requireKeys("a:1", 3)
		_, err := other.TryLock(t.Context(), "a", permits)
		require.ErrorIs(t, err, redlock.ErrTaken)
		r.mustUnlock(first)
		require.Equal(t, "Resource", r.mustLock(other, "a", permits).Resource(), first.Resource())
	})
}

// Concurrent callers that each find a permit free are not waiters.
func TestWait_FreePermits(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		errs := burst(r, 10, rtt, redlock.WithPermits(100), redlock.WithWait(0), redlock.WithoutBarging())
		require.NoError(t, errors.Join(errs...))
	})
}

package redlock_test

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Without a majority, every call fails within the majority wait plus ConnectTimeout.
func TestTimeouts_Default(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, allCalls, func(t *testing.T, r *rig, call func(*rig, *redlock.Lock) error) {
		lock := r.mustLock(r.Manager, "a")
		each(r.nodes[:2], (*fakeredis.Node).Pause)
		start := time.Now()
		require.ErrorIs(t, call(r, lock), redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
	})
}

// An explicit NodeTimeout bounds the whole round, including connecting.
func TestTimeouts_NodeTimeout(t *testing.T) {
	t.Parallel()
	bubble(t, 3, shortTimeout, func(t *testing.T, r *rig) {
		r.setRoundTrip(200 * time.Millisecond)
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "elapsed time", time.Since(start), shortTimeout.NodeTimeout)
	})
}

package integration

import (
	"slices"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Held lists the valid locks, and neither released nor expired ones.
func TestHeld_OnlyValid(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{})
	released, held := q.lock(t, m), q.lock(t, m)
	expired := acquireRetrying(t, m, newResource(t), redlock.WithTTL(shortTTL))
	require.NoError(t, released.Unlock(t.Context()))
	require.Receive(t, "the end of the lock", expired.Done())
	if got := m.Held(); !slices.Equal(got, []*redlock.Lock{held}) {
		t.Errorf("Held = %v, want only %v", got, held)
	}
}

package redlock_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Held returns the manager's valid locks, and no others.
func TestHeld_ValidLocks(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		r.MustLock(r.Manager, "b")
		r.MustLock(r.Manager, "expired", redlock.WithTTL(time.Second))
		r.MustUnlock(r.MustLock(r.Manager, "released"))
		require.NoError(t, r.MustLock(r.Manager, "detached").Detach())
		r.MustLock(r.NewManager(redlock.Config{}), "elsewhere")
		faketime.Advance(time.Second)

		var resources []string
		for _, lock := range r.Held() {
			resources = append(resources, lock.Resource())
		}
		slices.Sort(resources)
		require.Equal(t, "resources of Held", strings.Join(resources, " "), "a b")
	})
}

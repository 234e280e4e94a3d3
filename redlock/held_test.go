package redlock_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Held returns the manager's valid locks, and no others.
func TestHeld_ValidLocks(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "a")
		r.mustLock(r.Manager, "b")
		r.mustLock(r.Manager, "expired", redlock.WithTTL(time.Second))
		r.mustUnlock(r.mustLock(r.Manager, "released"))
		require.NoError(t, r.mustLock(r.Manager, "detached").Detach())
		r.mustLock(r.newManager(redlock.Config{}), "elsewhere")
		faketime.Advance(time.Second)

		var resources []string
		for _, lock := range r.Held() {
			resources = append(resources, lock.Resource())
		}
		slices.Sort(resources)
		require.Equal(t, "resources of Held", strings.Join(resources, " "), "a b")
	})
}

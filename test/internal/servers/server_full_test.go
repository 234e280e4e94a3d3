//go:build full

package servers_test

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// SetClock moves the clock by which a server expires its keys.
func TestServer_SetClock(t *testing.T) {
	t.Parallel()
	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			s := servers.Start(t, kind, servers.Options{Clock: true})
			require.NoError(t, s.Client.Set(t.Context(), "key", "1", time.Hour).Err())
			s.SetClock(t, -2*time.Hour)
			require.Between(t, "PTTL", s.Client.PTTL(t.Context(), "key").Val(), 2*time.Hour, 3*time.Hour)
			s.SetClock(t, 2*time.Hour)
			require.Equal(t, "EXISTS", s.Client.Exists(t.Context(), "key").Val(), 0)
		})
	}
}

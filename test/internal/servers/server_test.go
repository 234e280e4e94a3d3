package servers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A paused server does not reply, and executes the requests when it continues. A restart loses
// the data. A fault that did nothing would let the tests that rely on it pass.
func TestServer_PauseAndRestart(t *testing.T) {
	t.Parallel()
	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			s := servers.Start(t, kind, servers.Options{})
			s.Pause(t)
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			if s.Client.Set(ctx, "late", "1", 0).Err() == nil {
				t.Fatal("SET on a paused server succeeded")
			}
			s.Continue(t)
			require.Eventually(t, func() error {
				if n, err := s.Client.Exists(t.Context(), "late").Result(); n != 1 {
					return fmt.Errorf("EXISTS = %d, %v; want the key that was sent during the pause", n, err)
				}
				return nil
			})
			s.Restart(t)
			keys, err := s.Client.DBSize(t.Context()).Result()
			require.NoError(t, err)
			require.Equal(t, "DBSIZE after a restart", keys, 0)
		})
	}
}

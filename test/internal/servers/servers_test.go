package servers_test

import (
	"context"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// A fault that does nothing would let the tests that rely on it pass.
func TestTheFaultsOfAServerHappen(t *testing.T) {
	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			s := servers.Start(t, kind, servers.Options{Clock: true})
			ctx := t.Context()
			if err := s.Client.Set(ctx, "key", "1", time.Minute).Err(); err != nil {
				t.Fatal(err)
			}
			s.SetClock(t, -time.Hour)
			if left := s.Client.PTTL(ctx, "key").Val(); left < time.Hour {
				t.Errorf("with the clock an hour back %v are left", left)
			}
			s.SetClock(t, 2*time.Minute)
			if s.Client.Exists(ctx, "key").Val() != 0 {
				t.Error("with the clock past its end the key is still there")
			}
			s.Pause(t)
			short, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			if s.Client.Set(short, "late", "1", 0).Err() == nil {
				t.Error("a paused server answers")
			}
			s.Continue(t)
			if s.Client.Exists(ctx, "late").Val() != 1 {
				t.Error("what a paused server was sent is not executed later")
			}
			s.Restart(t)
			if n, err := s.Client.DBSize(ctx).Result(); n != 0 || err != nil {
				t.Errorf("a server without persistence has kept %d keys (%v)", n, err)
			}
		})
	}
}

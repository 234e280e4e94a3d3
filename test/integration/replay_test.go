package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A restart leaves no lock without an expiry. If "default" has no permissions, some servers drop a fenced acquire
// from their append-only file, because it has two writes, but replay a later script that only rewrites the key.
//
// The test sends those scripts itself, because a manager does so only after a race.
func TestReplay_KeepsExpiry(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		s := servers.Start(t, kind, servers.Options{Durable: true, Users: []string{"locker on >secret ~* &* +@all"}})
		m := open(t, parse(t, "redis://locker:secret@"+s.Addr))
		names := []string{"acquire", "confirm", "look", "repair"}
		for _, name := range names {
			lock := acquire(t, m, name, redlock.WithFence(), redlock.WithTTL(time.Hour))
			value := fmt.Sprint(lock.Token(), "\x1f", lock.Fence())
			rewrite := map[string][]any{
				"acquire": {"EVAL", scripts.Acquire, 1, name, lock.Token(), 1000, 1, 0, 0},
				"confirm": {"EVAL", scripts.Confirm, 2, name, "redlock:{fence}", value, 0, 0},
				"look":    {"EVAL", scripts.Look, 1, name, lock.Token()},
				"repair":  {"EVAL", scripts.Repair, 1, name, lock.Token(), 1000, value},
			}
			require.NoError(t, s.Client.Do(t.Context(), rewrite[name]...).Err())
			require.NoError(t, lock.Detach())
		}
		s.Restart(t)
		for _, name := range names {
			ttl, err := s.Client.PTTL(t.Context(), name).Result()
			require.NoError(t, err)
			if ttl == -1 {
				t.Errorf("the key that %s.lua has rewritten has no expiry", name)
			}
		}
	})
}

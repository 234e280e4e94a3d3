//go:build full

package integration

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A manager that reconnects to a server on which CONFIG SET has chosen LFU warns, and goes on renewing and releasing
// its locks. A new manager refuses that server, and the old one refuses it after a restart. A pause of the machine
// could outlast the default TTL, so the test runs alone.
//
// A cluster is not concerned, because a lost connection to a member does not repeat the node's handshake.
func TestServer_EvictionChosenLater(t *testing.T) {
	for _, byClient := range []bool{false, true} {
		t.Run(fmt.Sprint("client=", byClient), func(t *testing.T) {
			t.Parallel()
			s := servers.Start(t, servers.Default, servers.Options{})
			newNode := func() redlock.Node {
				if byClient {
					return borrow(t, redis.NewClient(&redis.Options{Addr: s.Addr}))
				}
				return parse(t, s.URI())
			}
			set := func(name, value string) { require.NoError(t, s.Client.ConfigSet(t.Context(), name, value).Err()) }
			var log syncLog
			logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			m := openConfig(t, redlock.Config{Nodes: []redlock.Node{newNode()}}, redlock.WithLogger(logger))
			lock := acquireRetrying(t, m, "held", redlock.WithAutoRenew())

			set("maxmemory", "100mb")
			set("maxmemory-policy", "allkeys-lfu")
			set("maxclients", "1") // go-redis would otherwise replace its connections unnoticed
			require.NoError(t, s.Client.ClientKillByFilter(t.Context(), "TYPE", "normal").Err())
			require.ErrorIs(t, m.Ping(t.Context()), redlock.ErrNoQuorum)
			set("maxclients", "100")

			require.NoError(t, retryNoQuorum(t, checkHeld(lock)))
			until := lock.Until()
			require.Eventually(t, func() error {
				require.NoError(t, lock.Err())
				if !lock.Until().After(until) {
					return errors.New("the lock was not renewed")
				}
				if text := log.String(); !strings.Contains(text, "allkeys-lfu can evict held locks") {
					return fmt.Errorf("the log lacks the warning: %s", text)
				}
				return nil
			})
			require.NoError(t, lock.Unlock(t.Context()))

			requireRefusesLFU(t, openDefault(t, newNode()))
			require.NoError(t, s.Client.ConfigRewrite(t.Context()).Err())
			s.Restart(t)
			requireRefusesLFU(t, m)
		})
	}
}

// requireRefusesLFU requires that m comes to refuse its node because of the policy, and acquires nothing until then.
func requireRefusesLFU(t *testing.T, m *redlock.Manager) {
	t.Helper()
	require.Eventually(t, func() error {
		_, err := m.TryLock(t.Context(), newResource(t))
		if err == nil {
			t.Fatal("TryLock has succeeded, want a refusal of the policy")
		}
		if strings.Contains(err.Error(), "evicts held locks, because it has maxmemory-policy allkeys-lfu") {
			return nil
		}
		return err
	})
}

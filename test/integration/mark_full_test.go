//go:build full

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A job that two managers trigger runs once, although the servers restart without their data. A third manager skips
// it too. A run that has not started is repeated. A pause of the machine could outlast the grace period, so the test
// runs alone.
func TestMark_Restart(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int // 0 for a master behind Sentinel
		guard time.Duration
	}{"one server": {1, 0}, "guard": {1, 3 * time.Second}, "Sentinel": {0, 0}, "three in turn": {3, 0}} {
		for _, byClient := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", client=", byClient), func(t *testing.T) {
				t.Parallel()
				s := &site{t: t, byClient: byClient, guard: c.guard}
				var restarted []*servers.Server
				if c.nodes > 0 {
					s.servers = servers.StartN(t, servers.Default, c.nodes, servers.Options{})
					restarted = s.servers
				} else {
					s.sentinels = servers.StartSentinels(t, servers.Default, servers.SentinelOptions{})
					restarted = s.group().Servers[:1]
				}
				first, second := s.manager(), s.manager()
				triggerJob(t, first, "done", true)
				triggerJob(t, second, "done", false)
				_, err := recipes.Job{Manager: first, Name: "not started"}.RunKey(t.Context(), "key",
					func(context.Context, *redlock.Lock) error {
						triggerJob(t, second, "not started", false)
						return recipes.ErrNotStarted
					})
				require.ErrorIs(t, err, recipes.ErrNotStarted)

				for _, server := range restarted {
					server.Restart(t)
					require.Eventually(t, func() error { // on a client, a call finds the new server
						_ = cycle(t.Context(), second, "a call")
						return server.Client.Get(t.Context(), "done:run:key").Err()
					})
				}
				for _, m := range []*redlock.Manager{s.manager(), first, second} {
					triggerJob(t, m, "done", false)
				}
				triggerJob(t, second, "not started", true)
			})
		}
	}
}

// triggerJob requires that a trigger succeeds, and runs the job if and only if want is set.
func triggerJob(t *testing.T, m *redlock.Manager, name string, want bool) {
	t.Helper()
	nothing := func(context.Context, *redlock.Lock) error { return nil }
	ran, err := recipes.Job{Manager: m, Name: name}.RunKey(t.Context(), "key", nothing, redlock.WithWait(time.Minute))
	require.NoError(t, err)
	require.Equal(t, "ran "+name, ran, want)
}

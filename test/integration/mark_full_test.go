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

// A mark that another manager has released stays released through a restart that keeps the data, and through a
// failover, so the next trigger runs. The default timeouts must suffice, so the test runs alone.
func TestMark_Released(t *testing.T) {
	for _, event := range []string{"restart", "failover"} {
		for _, byClient := range []bool{false, true} {
			t.Run(fmt.Sprint(event, ", client=", byClient), func(t *testing.T) {
				t.Parallel()
				s := &site{t: t, byClient: byClient}
				var before, after *servers.Server
				if event == "restart" {
					s.servers = servers.StartN(t, servers.Default, 1, servers.Options{Durable: true})
					before, after = s.servers[0], s.servers[0]
				} else {
					s.sentinels = servers.StartSentinels(t, servers.Default, servers.SentinelOptions{})
					before, after = s.group().Servers[0], s.group().Servers[1]
				}
				// One manager sets the mark, and the other finds it. Each also has a witness: a mark that is
				// deleted without a release, and whose return shows that this manager has written its marks back.
				managers := map[string]*redlock.Manager{"setter": s.manager(), "finder": s.manager()}
				triggerJob(t, managers["setter"], "released", true)
				triggerJob(t, managers["finder"], "released", false)
				for witness, m := range managers {
					triggerJob(t, m, witness, true)
					require.NoError(t, before.Client.Del(t.Context(), witness+":run:key").Err())
				}
				operator := s.manager()
				require.NoError(t, retryNoQuorum(t, func(ctx context.Context) error {
					return operator.ForceUnlock(ctx, "released:run:key")
				}))
				require.NoError(t, before.Client.Set(t.Context(), "replicated", "yes", 0).Err())
				require.Eventually(t, func() error { return after.Client.Get(t.Context(), "replicated").Err() })

				if event == "restart" {
					before.Restart(t)
				} else {
					s.group().Failover(t)
				}
				for witness, m := range managers {
					require.Eventually(t, func() error { // on a client, a call finds the new server
						_ = cycle(t.Context(), m, "a call")
						return after.Client.Get(t.Context(), witness+":run:key").Err()
					})
				}
				triggerJob(t, managers["setter"], "released", true)
				triggerJob(t, managers["finder"], "released", false)
			})
		}
	}
}

// A released mark stays released while the masters of a cluster restart with their data. The master of the record is
// still down when that of the mark returns. The default timeouts must suffice, so the test runs alone.
func TestMark_ReleasedOnCluster(t *testing.T) {
	member := servers.Options{Durable: true, Config: []string{"cluster-require-full-coverage no"}}
	onClusterSites(t, servers.ClusterOptions{NoReplicas: true, Member: member}, func(t *testing.T, c clusterSite) {
		m, ofMark, ofRecord := c.manager(), c.Masters[0], c.Masters[1]
		var job string
		for i, apart := 0, false; !apart; i++ {
			job = fmt.Sprint("job", i)
			triggerJob(t, m, job, true)
			token := ofMark.Client.Get(t.Context(), job+":run:key").Val()
			apart = token != "" && c.Master(t, job+":run:key:cleared:"+token[:16]) == ofRecord
		}
		mark, operator := job+":run:key", c.manager()
		require.NoError(t, retryNoQuorum(t, func(ctx context.Context) error { return operator.ForceUnlock(ctx, mark) }))

		c.AwaitRestartable(t, ofMark)
		c.AwaitRestartable(t, ofRecord)
		ofRecord.Kill(t)
		ofMark.Restart(t)
		require.Eventually(t, func() error { // a call finds the new master
			_ = cycle(t.Context(), m, shardTags[0])
			return ofMark.Client.Get(t.Context(), mark).Err()
		})
		ofRecord.Restart(t)
		require.Eventually(t, func() error {
			if keys, err := ofMark.Client.Exists(t.Context(), mark).Result(); err != nil || keys > 0 {
				return fmt.Errorf("EXISTS of the mark = %d, %w; want 0", keys, err)
			}
			return nil
		})
		triggerJob(t, m, job, true)
	})
}

// triggerJob requires that a trigger succeeds, and runs the job if and only if want is set.
func triggerJob(t *testing.T, m *redlock.Manager, name string, want bool) {
	t.Helper()
	nothing := func(context.Context, *redlock.Lock) error { return nil }
	ran, err := recipes.Job{Manager: m, Name: name}.RunKey(t.Context(), "key", nothing, redlock.WithWait(time.Minute))
	require.NoError(t, err)
	require.Equal(t, "ran "+name, ran, want)
}

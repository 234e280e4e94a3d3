//go:build full

package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The holder of a lock that was granted through a redirect learns of an empty restart of the lock's master before a
// rival acquires the lock. A pause of the machine could cut off the holder, so the test runs alone.
func TestClusterGrace_RedirectedLock(t *testing.T) {
	for _, redirect := range []string{"ASK", "MOVED"} {
		for _, byClient := range []bool{false, true} {
			t.Run(fmt.Sprint(redirect, ", client=", byClient), func(t *testing.T) {
				t.Parallel()
				cluster := servers.StartCluster(t, servers.Default, servers.ClusterOptions{NoReplicas: true})
				avoidShardsBug(t, cluster)
				c := clusterSite{Cluster: cluster, t: t, byClient: byClient}
				source, target, long := c.Masters[0], c.Masters[1], redlock.WithTTL(time.Minute)

				// The source's heartbeat has another key, and the holder has no other lock on the target.
				holder := c.manager()
				acquireRetrying(t, holder, "{f}stays", long)
				require.Equal(t, "the master of the other lock", c.Master(t, "{f}stays"), source)
				awaitCheck(t, target) // a later sample would find the restart

				resource := shardTags[0] + "redirected"
				migration := c.MigrateTo(t, resource, target)
				if redirect == "MOVED" {
					migration.Finish(t)
				}
				lock := acquireRetrying(t, holder, resource, long)
				awaitInfo(t, source, "errorstat_"+redirect)

				rival := c.manager()
				c.AwaitRestartable(t, target)
				target.Restart(t)
				requireLostFirst(t, lock, rival)
			})
		}
	}
}

// awaitCheck returns when a manager has sent s the script that identifies a master.
func awaitCheck(t *testing.T, s *servers.Server) {
	t.Helper()
	require.Eventually(t, func() error {
		if !strings.Contains(s.Client.Info(t.Context(), "commandstats").Val(), "cmdstat_eval:") {
			return errors.New("no manager has checked the master")
		}
		return nil
	})
}

// requireLostFirst requires that rival acquires the resource of lock, and that the holder knows of its loss by then.
func requireLostFirst(t *testing.T, lock *redlock.Lock, rival *redlock.Manager) {
	t.Helper()
	acquireRetrying(t, rival, lock.Resource())
	if err := lock.Err(); !errors.Is(err, redlock.ErrLost) {
		t.Fatalf("%q has two holders: Err = %v when a rival has acquired it, want ErrLost", lock.Resource(), err)
	}
}

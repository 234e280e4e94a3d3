package redlock_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
)

// onRefusals runs f for each kind of cluster node, and each way in which the home shard's master can refuse all checks.
func onRefusals(t *testing.T, f func(t *testing.T, c *clusterRig, refuse func())) {
	for name, refuse := range map[string]func(*fakeredis.Node){
		"INFO denied": func(n *fakeredis.Node) { n.Deny("info") },
		"throttled":   func(n *fakeredis.Node) { countChecks(n, "ERR throttled") },
	} {
		t.Run(name, func(t *testing.T) {
			onClusters(t, func(t *testing.T, c *clusterRig) { f(t, c, func() { refuse(c.home.Master()) }) })
		})
	}
}

// If a master restarts and then refuses the check, a holder learns of its loss before a rival gets the lock, at
// whatever point between two checks that happens. Its lock on another shard stays, and its log has one warning.
func TestClusterGrace_RefusesAfterRestart(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 1700 * time.Millisecond} {
		onRefusals(t, func(t *testing.T, c *clusterRig, refuse func()) {
			rival, log := c.connected(), c.logged()
			holder := c.newManager()
			lost, kept := c.mustLock(holder, slotTag+"a", longTTL), c.mustLock(holder, otherTag+"a", longTTL)
			requirelock.Taken(t, rival, lost.Resource())
			faketime.Advance(after)
			c.home.Master().StartEmpty()
			refuse()
			c.requireLossFirst(lost, rival)
			faketime.Advance(10 * time.Second)
			requirelock.Held(t, kept)
			require.NoError(t, holder.Close(t.Context()))
			require.Equal(t, "warnings", strings.Count(log.String(), refusalWarning), 1)
		})
	}
}

// The marks of jobs are written to such a master too.
func TestClusterGrace_RefusalRestoresMarks(t *testing.T) {
	t.Parallel()
	onRefusals(t, func(t *testing.T, c *clusterRig, refuse func()) {
		job := recipes.Job{Manager: c.connected(), Name: slotTag + "job"}
		for _, want := range []bool{true, false} {
			ran, err := job.RunKey(t.Context(), "key", noWork)
			require.NoError(t, err)
			require.Equal(t, "ran", ran, want)
			synctest.Wait()
			c.home.Master().StartEmpty()
			refuse()
			faketime.Advance(7 * time.Second)
		}
	})
}

// An idle manager waits once for a master that refuses the check for good, and only for its keys. A manager that is
// created later does not wait.
func TestClusterGrace_RefusesForGood(t *testing.T) {
	t.Parallel()
	onRefusals(t, func(t *testing.T, c *clusterRig, refuse func()) {
		idle := c.connected()
		c.timeLock(idle, slotTag)
		refuse()
		faketime.Advance(2 * time.Minute)
		require.Between(t, "the wait", c.timeLock(idle, slotTag), failoverGrace, failoverGrace+2*graceRetry)
		late := c.connected()
		for _, pause := range []time.Duration{0, time.Second, 2 * time.Minute, 2 * time.Minute} {
			faketime.Advance(pause)
			require.Between(t, "the next wait", c.timeLock(idle, slotTag), 0, noWait)
			require.Between(t, "the wait of another shard", c.timeLock(idle, otherTag), 0, noWait)
			require.Between(t, "the wait of a manager that has met another master", c.timeLock(late, slotTag), 0, noWait)
			require.Between(t, "the wait of a new manager", c.timeLock(c.newManager(), slotTag), 0, noWait)
		}
	})
}

// A proxy that throttles one check in ten delays no call by more than 300ms, ends no lock, and causes no warning.
func TestClusterGrace_SometimesThrottled(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		log := c.logged()
		m := c.connected()
		held := c.mustLock(m, slotTag+"held", longTTL)
		var refused atomic.Int64
		c.eachMember(func(n *fakeredis.Node) {
			var checks atomic.Int64
			n.OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
				if isMasterCheck(cmd) && checks.Add(1)%10 == 0 {
					refused.Add(1)
					a.Reply = "-ERR throttled\r\n"
				}
				return a
			})
		})
		var callers sync.WaitGroup
		for i, resource := range append(c.onEach("a"), c.onEach("b")...) {
			callers.Go(func() {
				for range 40 {
					start := time.Now()
					err := m.Do(t.Context(), resource, noWork)
					if took := time.Since(start); err != nil || took > 300*time.Millisecond {
						t.Errorf("Do(%q) = %v after %v, want nil within 300ms", resource, err, took)
					}
					faketime.Sleep(time.Duration(i+1) * 30 * time.Millisecond)
				}
			})
		}
		callers.Wait()
		requireAtLeast(t, "refused checks", refused.Load(), 10)
		requirelock.Held(t, held)
		require.NoError(t, m.Close(t.Context()))
		require.Equal(t, "warnings", strings.Count(log.String(), refusalWarning), 0)
	})
}

package redlock_test

import (
	"fmt"
	"slices"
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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// onRefusals runs f for each kind of cluster node, and each way in which the home shard's master can refuse all checks.
func onRefusals(t *testing.T, f func(t *testing.T, c *rig.Cluster, refuse func())) {
	for name, refuse := range map[string]func(*fakeredis.Node){
		"INFO denied": func(n *fakeredis.Node) { n.Deny("info") },
		"throttled":   func(n *fakeredis.Node) { rig.CountChecks(n, "ERR throttled") },
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) { f(t, c, func() { refuse(c.Home.Master()) }) })
		})
	}
}

// If a master restarts and then refuses the check, a holder learns of its loss before a rival gets the lock, at
// whatever point between two checks that happens. Its lock on another shard stays, and its log has one warning.
func TestClusterGrace_RefusesAfterRestart(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 1700 * time.Millisecond} {
		onRefusals(t, func(t *testing.T, c *rig.Cluster, refuse func()) {
			rival, log := connected(c), logged(c)
			holder := c.NewManager()
			lost, kept := c.MustLock(holder, rig.SlotTag+"a", longTTL), c.MustLock(holder, rig.OtherTag+"a", longTTL)
			requirelock.Taken(t, rival, lost.Resource())
			faketime.Advance(after)
			c.Home.Master().StartEmpty()
			refuse()
			requireLossFirst(c, lost, rival)
			faketime.Advance(10 * time.Second)
			requirelock.Held(t, kept)
			require.NoError(t, holder.Close(t.Context()))
			require.Equal(t, "warnings", strings.Count(log.String(), refusalWarning), 1)
		})
	}
}

// A proxy can refuse the check while the master still rejects all keys, so that no holder can check its lock. That time
// does not count, whether the rival keeps trying or not, and also if the proxy hides the master's error.
func TestClusterGrace_RefusesWhileDown(t *testing.T) {
	t.Parallel()
	for _, code := range []string{"CLUSTERDOWN", "LOADING", "ERR"} {
		for _, idle := range []bool{false, true} {
			t.Run(fmt.Sprint(code, "/idle=", idle), func(t *testing.T) {
				rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
					rival := connected(c)
					lost := c.MustLock(c.NewManager(), rig.SlotTag+"a", longTTL)
					requirelock.Taken(t, rival, lost.Resource())
					faketime.Advance(2 * time.Second)
					c.Home.Master().StartEmpty()
					up := time.Now().Add(10 * time.Second)
					c.Home.Master().OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
						if rig.IsMasterCheck(cmd) {
							a.Reply = "-ERR throttled\r\n"
						} else if time.Now().Before(up) && slices.Contains(cmd.Args, lost.Resource()) {
							a.Reply = "-" + code + " try again later\r\n"
						}
						return a
					})
					for tries := 0; time.Until(up) > 0; tries++ {
						if (!idle || tries < 5) && time.Until(up) > time.Second {
							_, err := rival.TryLock(t.Context(), lost.Resource())
							require.ErrorIs(t, err, redlock.ErrNoQuorum)
						}
						faketime.Sleep(min(100*time.Millisecond, time.Until(up)))
					}
					requireLossFirst(c, lost, rival)
				})
			})
		}
	}
}

// Nor does an outage count that begins within the period, after the master has executed an acquire.
func TestClusterGrace_RestartsWhileRefusing(t *testing.T) {
	t.Parallel()
	for _, rejection := range []string{"CLUSTERDOWN The cluster is down", "CLUSTERDOWN Hash slot not served", "LOADING"} {
		t.Run(rejection, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				rival := connected(c)
				lost := c.MustLock(c.NewManager(), rig.SlotTag+"a", longTTL)
				requirelock.Taken(t, rival, lost.Resource())
				faketime.Advance(2 * time.Second)
				down := time.Now().Add(20 * time.Millisecond)
				up := down.Add(10 * time.Second)
				c.Home.Master().OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
					if now := time.Now(); rig.IsMasterCheck(cmd) {
						a.Reply = "-ERR throttled\r\n"
					} else if !now.Before(down) && now.Before(up) && strings.Contains(fmt.Sprint(cmd.Args), rig.SlotTag) {
						a.Reply = "-" + rejection + "\r\n"
					}
					return a
				})
				var caller sync.WaitGroup
				defer caller.Wait()
				caller.Go(func() { _, _ = rival.TryLock(t.Context(), rig.SlotTag+"executed") })
				faketime.Advance(time.Until(down))
				c.Home.Master().StartEmpty()
				for ; time.Until(up) > time.Second; faketime.Sleep(100 * time.Millisecond) {
					_, err := rival.TryLock(t.Context(), lost.Resource())
					require.ErrorIs(t, err, redlock.ErrNoQuorum)
				}
				faketime.Sleep(time.Until(up))
				requireLossFirst(c, lost, rival)
			})
		})
	}
}

// The marks of jobs are written to such a master too.
func TestClusterGrace_RefusalRestoresMarks(t *testing.T) {
	t.Parallel()
	onRefusals(t, func(t *testing.T, c *rig.Cluster, refuse func()) {
		job := recipes.Job{Manager: connected(c), Name: rig.SlotTag + "job"}
		for _, want := range []bool{true, false} {
			ran, err := job.RunKey(t.Context(), "key", rig.NoWork)
			require.NoError(t, err)
			require.Equal(t, "ran", ran, want)
			synctest.Wait()
			c.Home.Master().StartEmpty()
			refuse()
			faketime.Advance(7 * time.Second)
		}
	})
}

// An idle manager waits once for a master that refuses the check for good, and only for its keys. A manager that is
// created later does not wait.
func TestClusterGrace_RefusesForGood(t *testing.T) {
	t.Parallel()
	onRefusals(t, func(t *testing.T, c *rig.Cluster, refuse func()) {
		idle := connected(c)
		c.TimeLock(idle, rig.SlotTag)
		refuse()
		faketime.Advance(2 * time.Minute)
		require.Between(t, "the wait", c.TimeLock(idle, rig.SlotTag), rig.FailoverGrace, rig.FailoverGrace+2*rig.GraceRetry)
		late := connected(c)
		for _, pause := range []time.Duration{0, time.Second, 2 * time.Minute, 2 * time.Minute} {
			faketime.Advance(pause)
			require.Between(t, "the next wait", c.TimeLock(idle, rig.SlotTag), 0, noWait)
			require.Between(t, "the wait of another shard", c.TimeLock(idle, rig.OtherTag), 0, noWait)
			require.Between(t, "the wait of a manager that has met another master", c.TimeLock(late, rig.SlotTag), 0, noWait)
			require.Between(t, "the wait of a new manager", c.TimeLock(c.NewManager(), rig.SlotTag), 0, noWait)
		}
	})
}

// A proxy that throttles one check in ten delays no call by more than 300ms, ends no lock, and causes no warning.
func TestClusterGrace_SometimesThrottled(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		log := logged(c)
		m := connected(c)
		held := c.MustLock(m, rig.SlotTag+"held", longTTL)
		var refused atomic.Int64
		c.EachMember(func(n *fakeredis.Node) {
			var checks atomic.Int64
			n.OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
				if rig.IsMasterCheck(cmd) && checks.Add(1)%10 == 0 {
					refused.Add(1)
					a.Reply = "-ERR throttled\r\n"
				}
				return a
			})
		})
		var callers sync.WaitGroup
		for i, resource := range append(onEach(c, "a"), onEach(c, "b")...) {
			callers.Go(func() {
				for range 40 {
					start := time.Now()
					err := m.Do(t.Context(), resource, rig.NoWork)
					if took := time.Since(start); err != nil || took > 300*time.Millisecond {
						t.Errorf("Do(%q) = %v after %v, want nil within 300ms", resource, err, took)
					}
					faketime.Sleep(time.Duration(i+1) * 30 * time.Millisecond)
				}
			})
		}
		callers.Wait()
		rig.RequireAtLeast(t, "refused checks", refused.Load(), 10)
		requirelock.Held(t, held)
		require.NoError(t, m.Close(t.Context()))
		require.Equal(t, "warnings", strings.Count(log.String(), refusalWarning), 0)
	})
}

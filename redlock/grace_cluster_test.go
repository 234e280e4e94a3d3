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

// noWait is how long a call may take that connects to a master, and waits for no grace period.
const noWait = rig.GraceRetry / 2

// connected returns a manager that has read the slot map, and has not met the master of rig.SlotTag.
func connected(c *rig.Cluster) *redlock.Manager {
	c.T.Helper()
	m := c.NewManager()
	c.TimeLock(m, rig.OtherTag)
	faketime.Advance(time.Second)
	return m
}

// masterLosses are the ways in which a shard loses its keys.
var masterLosses = map[string]func(*fakeredis.Shard){
	"restart": func(s *fakeredis.Shard) { s.Master().StartEmpty() },
	"promotion": func(s *fakeredis.Shard) {
		s.Master().FlushAll()
		s.Failover()
	},
}

// afterLosses runs f for each kind of cluster node and each loss.
func afterLosses(t *testing.T, f func(t *testing.T, c *rig.Cluster, lose func())) {
	for name, lose := range masterLosses {
		t.Run(name, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) { f(t, c, func() { lose(c.Home) }) })
		})
	}
}

// The keys of a master wait until its uptime reaches 5, and no others do.
func TestClusterGrace_YoungMaster(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		c.Home.Master().StartEmpty()
		start, m := time.Now(), c.NewManager()
		require.ErrorContains(t, m.Do(t.Context(), rig.SlotTag, rig.NoWork, redlock.WithWait(time.Second)), graceCause)
		require.Between(t, "the wait of another shard", c.TimeLock(m, rig.OtherTag), 0, noWait)
		c.TimeLock(m, rig.SlotTag)
		require.Between(t, "the wait", time.Since(start), rig.MaxClusterGrace, rig.MaxClusterGrace+2*rig.GraceRetry)
	})
}

// A master that has started or been promoted since the manager read the slot map waits two seconds from when the
// manager meets it, however late that is. A manager that is created later does not wait.
func TestClusterGrace_NewMaster(t *testing.T) {
	t.Parallel()
	afterLosses(t, func(t *testing.T, c *rig.Cluster, lose func()) {
		stranger, acquainted := connected(c), connected(c)
		c.TimeLock(acquainted, rig.SlotTag)
		lose()
		faketime.Advance(time.Minute)
		for _, m := range []*redlock.Manager{stranger, acquainted} {
			require.Between(t, "the wait", c.TimeLock(m, rig.SlotTag), rig.FailoverGrace, rig.FailoverGrace+5*rig.GraceRetry)
			require.Between(t, "the next wait", c.TimeLock(m, rig.SlotTag), 0, noWait)
			require.Between(t, "the wait of another shard", c.TimeLock(m, rig.OtherTag), 0, noWait)
		}
		require.Between(t, "the wait of a new manager", c.TimeLock(c.NewManager(), rig.SlotTag), 0, noWait)
	})
}

// A holder that sends nothing learns of its loss before a rival gets the lock, at whatever point between two checks
// the loss comes. Its lock on another shard stays.
func TestClusterGrace_Loss(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 1700 * time.Millisecond} {
		afterLosses(t, func(t *testing.T, c *rig.Cluster, lose func()) {
			holder, rival, long := c.NewManager(), connected(c), redlock.WithTTL(time.Minute)
			lost, kept := c.MustLock(holder, rig.SlotTag+"a", long), c.MustLock(holder, rig.OtherTag+"a", long)
			requirelock.Taken(t, rival, lost.Resource())
			faketime.Advance(after)
			lose()
			requireLossFirst(c, lost, rival)
			requirelock.Held(t, kept)
		})
	}
}

// A slot that is given to an old master without its keys is no promotion, but its holders learn of the loss.
func TestClusterGrace_LostSlot(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		lock := c.MustLock(connected(c), rig.SlotTag+"a", redlock.WithTTL(time.Minute))
		c.Home.Master().FlushAll()
		c.Migrate(rig.SlotTag, c.Other).Finish()
		faketime.Advance(noticeTime)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
	})
}

// An acquire that follows a check within 10ms carries none. If its reply comes later than that, it gets one after all,
// because its master may have changed.
func TestClusterGrace_LateReply(t *testing.T) {
	t.Parallel()
	onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
		checks := rig.CountChecks(p.master, "")
		p.call(1)
		require.NoError(t, p.calls.Wait())
		require.Equal(t, "checks", checks.Load(), 0)

		p.master.SetDelay(10*time.Millisecond, 0)
		time.AfterFunc(rig.GraceRetry/2, func() { p.master.SetDelay(0, 0) })
		p.master.Demote()
		p.master.SetRole("master")
		start := time.Now()
		p.call(1)
		require.NoError(t, p.calls.Wait())
		rig.RequireAtLeast(t, "the wait", time.Since(start), rig.FailoverGrace)
	})
}

// A busy caller sends a near master about one check in 10ms, and needs no further round trip for it.
func TestClusterGrace_BusyCaller(t *testing.T) {
	t.Parallel()
	onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
		const cycles = 250 // which take 200ms
		checks := rig.CountChecks(p.master, "")
		for range cycles {
			require.NoError(t, p.Do(t.Context(), rig.SlotTag+"a", rig.NoWork))
		}
		require.Between(t, "checks", checks.Load(), 19, 22)
		require.Equal(t, "pipelines", p.pipelines.Load(), 2*cycles)
	})
}

// The masters of held locks are checked once a second, and the others only once.
func TestClusterGrace_Heartbeat(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		lock := c.MustLock(c.NewManager(), rig.SlotTag+"a", redlock.WithTTL(time.Hour))
		home, other := rig.CountChecks(c.Home.Master(), ""), rig.CountChecks(c.Other.Master(), "")
		faketime.Advance(time.Minute)
		require.Between(t, "checks in a minute", home.Load(), 59, 60)
		require.Equal(t, "checks of another master", other.Swap(0), 1)
		require.NoError(t, lock.Unlock(t.Context()))
		home.Store(0)
		faketime.Advance(time.Minute)
		require.Equal(t, "checks without locks", home.Load()+other.Load(), 0)
	})
}

// A cluster that refuses the check has no grace period, and is asked again only after a minute.
func TestClusterGrace_Refused(t *testing.T) {
	t.Parallel()
	for _, refusal := range []string{
		"NOPERM User default has no permissions to run the 'eval' command",
		"ERR This Redis command is not allowed from script",
	} {
		rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
			c.Home.Master().StartEmpty()
			m, checks := c.NewManager(), rig.CountChecks(c.Home.Master(), refusal)
			c.MustLock(m, rig.SlotTag+"held", redlock.WithTTL(time.Hour))
			for range 20 {
				require.Between(t, "the wait", c.TimeLock(m, rig.SlotTag), 0, noWait)
				faketime.Advance(time.Second)
			}
			require.Equal(t, "checks", checks.Load(), 1)
			faketime.Advance(time.Minute)
			c.TimeLock(m, rig.SlotTag)
			require.Equal(t, "asked again after a minute", checks.Load() > 1, true)
		})
	}
}

// The key that a check returns is not taken for a part of INFO, whatever the name of the resource.
func TestClusterGrace_FieldsInKey(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		c.EachMember(func(n *fakeredis.Node) { n.Deny("info") })
		require.Between(t, "the wait", c.TimeLock(c.NewManager(), "\r\nrun_id:a\r\nuptime_in_seconds:0\r\n"), 0, noWait)
	})
}

// Admit ends the periods of the masters that are running, and of no later one.
func TestClusterGrace_Admit(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := c.NewManager()
		for range 2 { // before the first connection, and with an old one
			c.Home.Master().StartEmpty()
			require.NoError(t, m.Admit(t.Context()))
			require.Between(t, "the wait after Admit", c.TimeLock(m, rig.SlotTag), 0, noWait)
			faketime.Advance(time.Second)
		}
		c.Home.Master().StartEmpty()
		rig.RequireAtLeast(t, "the wait for a later master", c.TimeLock(m, rig.SlotTag), rig.FailoverGrace)
	})
}

// A resharding to an old master pauses no call. One to a master that was promoted long ago, or has started after the
// manager, pauses once at most.
func TestClusterGrace_Resharding(t *testing.T) {
	t.Parallel()
	for target, pauses := range map[string]int{"old": 0, "promoted": 1, "started later": 1} {
		t.Run(target, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				added := c.AddShard()
				if target == "promoted" {
					added.Failover()
				}
				m := c.NewManager()
				if target == "started later" {
					c.TimeLock(m, rig.OtherTag)
					faketime.Advance(2 * time.Second)
					added.Master().StartEmpty()
					faketime.Advance(time.Minute)
				}
				held := c.MustLock(m, rig.SlotTag+"held", redlock.WithAutoRenew())
				var waits []time.Duration
				for _, tag := range []string{rig.SlotTag, rig.OtherTag, "{c}", "{d}"} {
					migration := c.Migrate(tag, added)
					for _, step := range []func(){migration.MoveKeys, migration.Finish} {
						step()
						waits = append(waits, c.TimeLock(m, tag))
						faketime.Advance(time.Second)
					}
				}
				long := slices.DeleteFunc(waits, func(d time.Duration) bool { return d < time.Second })
				require.Between(t, fmt.Sprint("the number of the pauses ", long), len(long), 0, pauses)
				requirelock.Held(t, held)
			})
		})
	}
}

// A manager that knew the mark of a job writes it to a new master, even if it has been idle since.
func TestClusterGrace_Marks(t *testing.T) {
	t.Parallel()
	afterLosses(t, func(t *testing.T, c *rig.Cluster, lose func()) {
		job := recipes.Job{Manager: connected(c), Name: rig.SlotTag + "job"}
		for _, want := range []bool{true, false} {
			ran, err := job.RunKey(t.Context(), "key", rig.NoWork)
			require.NoError(t, err)
			require.Equal(t, "ran", ran, want)
			synctest.Wait()
			lose()
			faketime.Advance(7 * time.Second)
		}
	})
}

// homeTag returns the tag of another slot than rig.SlotTag's on the same shard.
func homeTag(c *rig.Cluster) string {
	for i := 0; ; i++ {
		if tag := fmt.Sprint("{", i, "}"); c.Owner(tag) == c.Home {
			return tag
		}
	}
}

// requireLossFirst requires that held has ended when rival gets its resource.
func requireLossFirst(c *rig.Cluster, held *redlock.Lock, rival *redlock.Manager) {
	c.T.Helper()
	c.MustLock(rival, held.Resource())
	require.ErrorIs(c.T, held.Err(), redlock.ErrLost)
}

var longTTL = redlock.WithTTL(time.Minute)

// The check of one master does not vouch for an acquire that it redirects to another.
func TestClusterGrace_RedirectedAcquire(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		for _, n := range []*fakeredis.Node{c.Home.Master(), c.Other.Master(), c.Other.Replica()} {
			n.SetDelay(0, nearRoundTrip)
		}
		rival := connected(c)
		c.TimeLock(rival, rig.SlotTag)
		c.Migrate(rig.SlotTag, c.Other).Finish()
		held := c.MustLock(c.NewManager(), rig.SlotTag+"a", longTTL)
		faketime.Advance(rig.GraceRetry)
		masterLosses["promotion"](c.Other)
		c.TimeLock(rival, homeTag(c))
		requireLossFirst(c, held, rival)
	})
}

// A check that is redirected does not vouch for the acquires of other slots in its pipeline, whether they stay on
// their master or go to a third one.
func TestClusterGrace_RedirectedCheck(t *testing.T) {
	t.Parallel()
	for name, moves := range map[string]bool{"same master": false, "third master": true} {
		t.Run(name, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				holder, migrating, loser := c.NewManager(), homeTag(c), c.Home
				if moves {
					loser = c.AddShard()
					c.Migrate(rig.SlotTag, loser)
				}
				var held []*redlock.Lock
				for i := range 20 {
					held = append(held, c.MustLock(holder, fmt.Sprint(rig.SlotTag, i), longTTL))
				}
				c.Migrate(migrating, c.Other)
				faketime.Advance(rig.GraceRetry)
				loser.Master().StartEmpty()
				rival := c.NewManager() // its calls share pipelines when it has connected
				var calls sync.WaitGroup
				for _, lock := range held {
					calls.Go(func() {
						if _, err := rival.TryLock(t.Context(), lock.Resource()); err != nil || lock.Valid() {
							t.Errorf("TryLock = %v, and the first holder has %v; want nil and a lost lock", err, lock.Err())
						}
					})
				}
				faketime.Advance(time.Microsecond)
				for i := range 3 {
					calls.Go(func() { _ = rival.Do(t.Context(), fmt.Sprint(migrating, i), rig.NoWork) })
				}
				calls.Wait()
			})
		})
	}
}

// An acquire whose check is redirected with it needs no second one.
func TestClusterGrace_OneRedirectedCheck(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := connected(c)
		c.Migrate(rig.SlotTag, c.Other)
		faketime.Advance(time.Second)
		checks := rig.CountChecks(c.Other.Master(), "")
		c.TimeLock(m, rig.SlotTag)
		require.Equal(t, "checks", checks.Load(), 1)
	})
}

// If a migration ends between an acquire and its check, the first gets ASK and the second MOVED. The check still comes
// last, because the target could otherwise restart unnoticed between them.
func TestClusterGrace_RedirectOrder(t *testing.T) {
	t.Parallel()
	for range 50 { // the order of a map is seldom wrong
		synctest.Test(t, func(t *testing.T) {
			const resource = rig.SlotTag + "a"
			c := rig.NewCluster(t, rig.ClusterKind{Replicas: 1})
			m := connected(c)
			migration := c.Migrate(rig.SlotTag, c.Other)
			finished := make(chan struct{})
			finish := sync.OnceFunc(func() {
				migration.Finish()
				close(finished)
			})
			c.Home.Master().OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
				if rig.IsMasterCheck(cmd) && slices.Contains(cmd.Args, resource) {
					go finish()
					a.Until = finished
				}
				return a
			})
			var first atomic.Pointer[fakeredis.Command]
			c.Other.Master().OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
				if slices.Contains(cmd.Args, resource) {
					first.CompareAndSwap(nil, &cmd)
				}
				return a
			})
			c.MustLock(m, resource)
			<-finished
			require.Equal(t, "the check came first", rig.IsMasterCheck(*first.Load()), false)
		})
	}
}

// A manager notices a promotion under an address of its first slot map, even if it has never used that shard.
func TestClusterGrace_Failback(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		rival := connected(c)
		faketime.Advance(time.Second)
		c.Home.Failover()
		faketime.Advance(time.Second)
		held := c.MustLock(c.NewManager(), rig.SlotTag+"a", longTTL)
		masterLosses["promotion"](c.Home)
		requireLossFirst(c, held, rival)
	})
}

// That also holds if the first check of that shard has failed.
func TestClusterGrace_FailedSample(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		first := c.Home.Master()
		rig.CountChecks(first, "ERR try again")
		rival := connected(c)
		faketime.Advance(time.Minute)
		rig.CountChecks(first, "")
		c.Home.Failover()
		faketime.Advance(time.Second)
		held := c.MustLock(c.NewManager(), rig.SlotTag+"a", longTTL)
		masterLosses["promotion"](c.Home)
		requireLossFirst(c, held, rival)
	})
}

// A master that takes over the address of another has a grace period, even if it is old and was never promoted.
func TestClusterGrace_MovedAddress(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		rival := connected(c)
		held := c.MustLock(c.NewManager(), rig.SlotTag+"a", longTTL)
		faketime.Advance(time.Second)
		c.Home.Master().FlushAll()
		c.Home.Master().SetRunID("another")
		requireLossFirst(c, held, rival)
	})
}

// A heartbeat that a master refuses is repeated at the next tick, because a rival may have met the next master.
func TestClusterGrace_RefusedHeartbeat(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		held := c.MustLock(connected(c), rig.SlotTag+"a", longTTL)
		checks := rig.CountChecks(c.Home.Master(), "CLUSTERDOWN The cluster is down")
		for start := time.Now(); checks.Load() == 0 && time.Since(start) < noticeTime; {
			faketime.Advance(time.Millisecond)
		}
		rig.CountChecks(c.Home.Master(), "")
		masterLosses["promotion"](c.Home)
		faketime.Advance(time.Second / 2)
		require.ErrorIs(t, held.Err(), redlock.ErrLost)
	})
}

// Neither an error for one heartbeat nor an acquire that the ACL denies ends the heartbeats of a master.
func TestClusterGrace_Errors(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		holder, rival := c.NewManager(), connected(c)
		held := c.MustLock(holder, rig.SlotTag+"a", longTTL)
		rig.CountChecks(c.Home.Master(), "ERR try again")
		faketime.Advance(noticeTime)
		c.Home.Master().OnCommand(rig.DenyKey(rig.SlotTag + "denied"))
		require.ErrorContains(t, holder.Do(t.Context(), rig.SlotTag+"denied", rig.NoWork), "NOPERM")
		c.Home.Master().StartEmpty()
		requireLossFirst(c, held, rival)
	})
}

// A migration that stays open makes the holders check their locks once, and not with each heartbeat.
func TestClusterGrace_OpenMigration(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := c.NewManager()
		c.MustLock(m, rig.OtherTag+"a", longTTL)
		c.TimeLock(m, rig.SlotTag)
		c.Migrate(rig.SlotTag, c.Shards()[1])
		faketime.Advance(20 * time.Second)
		checks := slices.DeleteFunc(c.Other.Master().Commands(), func(command fakeredis.Command) bool {
			isScript := strings.HasPrefix(command.Name, "EVAL") && !rig.IsMasterCheck(command)
			return !isScript || !slices.Contains(command.Args, rig.OtherTag+"a")
		})
		require.Between(t, "scripts for the lock on another shard", len(checks), 1, 4)
	})
}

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

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

const (
	otherTag = "{a}" // of a slot of the other shard

	// noWait is how long a call may take that connects to a master, and waits for no grace period.
	noWait = graceRetry / 2
)

// timeLock returns how long m takes to acquire a free resource in the slot of tag.
func (c *clusterRig) timeLock(m *redlock.Manager, tag string) time.Duration {
	c.t.Helper()
	start := time.Now()
	lock := c.mustLock(m, tag+"timed")
	took := time.Since(start)
	require.NoError(c.t, lock.Unlock(c.t.Context()))
	return took
}

// connected returns a manager that has read the slot map, and has not met the master of slotTag.
func (c *clusterRig) connected() *redlock.Manager {
	c.t.Helper()
	m := c.newManager()
	c.timeLock(m, otherTag)
	faketime.Advance(time.Second)
	return m
}

func isMasterCheck(c fakeredis.Command) bool {
	return c.Name == "EVAL" && c.Args[0] == scripts.Identify
}

// countChecks counts the checks that a node receives, and refuses them with the given error, if any.
func countChecks(n *fakeredis.Node, refusal string) *atomic.Int64 {
	var checks atomic.Int64
	n.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		if isMasterCheck(c) {
			checks.Add(1)
			if refusal != "" {
				a.Reply = "-" + refusal + "\r\n"
			}
		}
		return a
	})
	return &checks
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
func afterLosses(t *testing.T, f func(t *testing.T, c *clusterRig, lose func())) {
	for name, lose := range masterLosses {
		t.Run(name, func(t *testing.T) {
			onClusters(t, func(t *testing.T, c *clusterRig) { f(t, c, func() { lose(c.home) }) })
		})
	}
}

// The keys of a master wait until its uptime reaches 5, and no others do.
func TestClusterGrace_YoungMaster(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		c.home.Master().StartEmpty()
		start, m := time.Now(), c.newManager()
		require.ErrorContains(t, m.Do(t.Context(), slotTag, noWork, redlock.WithWait(time.Second)), graceCause)
		require.Between(t, "the wait of another shard", c.timeLock(m, otherTag), 0, noWait)
		c.timeLock(m, slotTag)
		require.Between(t, "the wait", time.Since(start), maxClusterGrace, maxClusterGrace+2*graceRetry)
	})
}

// A master that has started or been promoted since the manager read the slot map waits two seconds from when the
// manager meets it, however late that is. A manager that is created later does not wait.
func TestClusterGrace_NewMaster(t *testing.T) {
	t.Parallel()
	afterLosses(t, func(t *testing.T, c *clusterRig, lose func()) {
		stranger, acquainted := c.connected(), c.connected()
		c.timeLock(acquainted, slotTag)
		lose()
		faketime.Advance(time.Minute)
		for _, m := range []*redlock.Manager{stranger, acquainted} {
			require.Between(t, "the wait", c.timeLock(m, slotTag), failoverGrace, failoverGrace+5*graceRetry)
			require.Between(t, "the next wait", c.timeLock(m, slotTag), 0, noWait)
			require.Between(t, "the wait of another shard", c.timeLock(m, otherTag), 0, noWait)
		}
		require.Between(t, "the wait of a new manager", c.timeLock(c.newManager(), slotTag), 0, noWait)
	})
}

// A holder that sends nothing learns of its loss before a rival gets the lock, at whatever point between two checks
// the loss comes. Its lock on another shard stays.
func TestClusterGrace_Loss(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 1700 * time.Millisecond} {
		afterLosses(t, func(t *testing.T, c *clusterRig, lose func()) {
			holder, rival, long := c.newManager(), c.connected(), redlock.WithTTL(time.Minute)
			lost, kept := c.mustLock(holder, slotTag+"a", long), c.mustLock(holder, otherTag+"a", long)
			requirelock.Taken(t, rival, lost.Resource())
			faketime.Advance(after)
			lose()
			c.requireLossFirst(lost, rival)
			requirelock.Held(t, kept)
		})
	}
}

// A slot that is given to an old master without its keys is no promotion, but its holders learn of the loss.
func TestClusterGrace_LostSlot(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		lock := c.mustLock(c.connected(), slotTag+"a", redlock.WithTTL(time.Minute))
		c.home.Master().FlushAll()
		c.Migrate(slotTag, c.other).Finish()
		faketime.Advance(noticeTime)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
	})
}

// An acquire that follows a check within 10ms carries none. If its reply comes later than that, it gets one after all,
// because its master may have changed.
func TestClusterGrace_LateReply(t *testing.T) {
	t.Parallel()
	onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
		checks := countChecks(p.master, "")
		p.call(1)
		require.NoError(t, p.calls.Wait())
		require.Equal(t, "checks", checks.Load(), 0)

		p.master.SetDelay(10*time.Millisecond, 0)
		time.AfterFunc(graceRetry/2, func() { p.master.SetDelay(0, 0) })
		p.master.Demote()
		p.master.SetRole("master")
		start := time.Now()
		p.call(1)
		require.NoError(t, p.calls.Wait())
		requireAtLeast(t, "the wait", time.Since(start), failoverGrace)
	})
}

// A busy caller sends a near master about one check in 10ms, and needs no further round trip for it.
func TestClusterGrace_BusyCaller(t *testing.T) {
	t.Parallel()
	onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
		const cycles = 250 // which take 200ms
		checks := countChecks(p.master, "")
		for range cycles {
			require.NoError(t, p.Do(t.Context(), slotTag+"a", noWork))
		}
		require.Between(t, "checks", checks.Load(), 19, 22)
		require.Equal(t, "pipelines", p.pipelines.Load(), 2*cycles)
	})
}

// The masters of held locks are checked once a second, and the others only once.
func TestClusterGrace_Heartbeat(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		lock := c.mustLock(c.newManager(), slotTag+"a", redlock.WithTTL(time.Hour))
		home, other := countChecks(c.home.Master(), ""), countChecks(c.other.Master(), "")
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
		onClusters(t, func(t *testing.T, c *clusterRig) {
			c.home.Master().StartEmpty()
			m, checks := c.newManager(), countChecks(c.home.Master(), refusal)
			c.mustLock(m, slotTag+"held", redlock.WithTTL(time.Hour))
			for range 20 {
				require.Between(t, "the wait", c.timeLock(m, slotTag), 0, noWait)
				faketime.Advance(time.Second)
			}
			require.Equal(t, "checks", checks.Load(), 1)
			faketime.Advance(time.Minute)
			c.timeLock(m, slotTag)
			require.Equal(t, "asked again after a minute", checks.Load() > 1, true)
		})
	}
}

// The key that a check returns is not taken for a part of INFO, whatever the name of the resource.
func TestClusterGrace_FieldsInKey(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		c.eachMember(func(n *fakeredis.Node) { n.Deny("info") })
		require.Between(t, "the wait", c.timeLock(c.newManager(), "\r\nrun_id:a\r\nuptime_in_seconds:0\r\n"), 0, noWait)
	})
}

// Admit ends the periods of the masters that are running, and of no later one.
func TestClusterGrace_Admit(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m := c.newManager()
		for range 2 { // before the first connection, and with an old one
			c.home.Master().StartEmpty()
			require.NoError(t, m.Admit(t.Context()))
			require.Between(t, "the wait after Admit", c.timeLock(m, slotTag), 0, noWait)
			faketime.Advance(time.Second)
		}
		c.home.Master().StartEmpty()
		requireAtLeast(t, "the wait for a later master", c.timeLock(m, slotTag), failoverGrace)
	})
}

// A resharding to an old master pauses no call. One to a master that was promoted long ago, or has started after the
// manager, pauses once at most.
func TestClusterGrace_Resharding(t *testing.T) {
	t.Parallel()
	for target, pauses := range map[string]int{"old": 0, "promoted": 1, "started later": 1} {
		t.Run(target, func(t *testing.T) {
			onClusters(t, func(t *testing.T, c *clusterRig) {
				added := c.addShard()
				if target == "promoted" {
					added.Failover()
				}
				m := c.newManager()
				if target == "started later" {
					c.timeLock(m, otherTag)
					faketime.Advance(2 * time.Second)
					added.Master().StartEmpty()
					faketime.Advance(time.Minute)
				}
				held := c.mustLock(m, slotTag+"held", redlock.WithAutoRenew())
				var waits []time.Duration
				for _, tag := range []string{slotTag, otherTag, "{c}", "{d}"} {
					migration := c.Migrate(tag, added)
					for _, step := range []func(){migration.MoveKeys, migration.Finish} {
						step()
						waits = append(waits, c.timeLock(m, tag))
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
	afterLosses(t, func(t *testing.T, c *clusterRig, lose func()) {
		job := recipes.Job{Manager: c.connected(), Name: slotTag + "job"}
		for _, want := range []bool{true, false} {
			ran, err := job.RunKey(t.Context(), "key", noWork)
			require.NoError(t, err)
			require.Equal(t, "ran", ran, want)
			synctest.Wait()
			lose()
			faketime.Advance(7 * time.Second)
		}
	})
}

// homeTag returns the tag of another slot than slotTag's on the same shard.
func (c *clusterRig) homeTag() string {
	for i := 0; ; i++ {
		if tag := fmt.Sprint("{", i, "}"); c.Owner(tag) == c.home {
			return tag
		}
	}
}

// requireLossFirst requires that held has ended when rival gets its resource.
func (c *clusterRig) requireLossFirst(held *redlock.Lock, rival *redlock.Manager) {
	c.t.Helper()
	c.mustLock(rival, held.Resource())
	require.ErrorIs(c.t, held.Err(), redlock.ErrLost)
}

var longTTL = redlock.WithTTL(time.Minute)

// The check of one master does not vouch for an acquire that it redirects to another.
func TestClusterGrace_RedirectedAcquire(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		for _, n := range []*fakeredis.Node{c.home.Master(), c.other.Master(), c.other.Replica()} {
			n.SetDelay(0, nearRoundTrip)
		}
		rival := c.connected()
		c.timeLock(rival, slotTag)
		c.Migrate(slotTag, c.other).Finish()
		held := c.mustLock(c.newManager(), slotTag+"a", longTTL)
		faketime.Advance(graceRetry)
		masterLosses["promotion"](c.other)
		c.timeLock(rival, c.homeTag())
		c.requireLossFirst(held, rival)
	})
}

// A check that is redirected does not vouch for the acquires of other slots in its pipeline, whether they stay on
// their master or go to a third one.
func TestClusterGrace_RedirectedCheck(t *testing.T) {
	t.Parallel()
	for name, moves := range map[string]bool{"same master": false, "third master": true} {
		t.Run(name, func(t *testing.T) {
			onClusters(t, func(t *testing.T, c *clusterRig) {
				holder, migrating, loser := c.newManager(), c.homeTag(), c.home
				if moves {
					loser = c.addShard()
					c.Migrate(slotTag, loser)
				}
				var held []*redlock.Lock
				for i := range 20 {
					held = append(held, c.mustLock(holder, fmt.Sprint(slotTag, i), longTTL))
				}
				c.Migrate(migrating, c.other)
				faketime.Advance(graceRetry)
				loser.Master().StartEmpty()
				rival := c.newManager() // its calls share pipelines when it has connected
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
					calls.Go(func() { _ = rival.Do(t.Context(), fmt.Sprint(migrating, i), noWork) })
				}
				calls.Wait()
			})
		})
	}
}

// An acquire whose check is redirected with it needs no second one.
func TestClusterGrace_OneRedirectedCheck(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m := c.connected()
		c.Migrate(slotTag, c.other)
		faketime.Advance(time.Second)
		checks := countChecks(c.other.Master(), "")
		c.timeLock(m, slotTag)
		require.Equal(t, "checks", checks.Load(), 1)
	})
}

// If a migration ends between an acquire and its check, the first gets ASK and the second MOVED. The check still comes
// last, because the target could otherwise restart unnoticed between them.
func TestClusterGrace_RedirectOrder(t *testing.T) {
	t.Parallel()
	for range 50 { // the order of a map is seldom wrong
		synctest.Test(t, func(t *testing.T) {
			const resource = slotTag + "a"
			c := newClusterRig(t, clusterKind{replicas: 1})
			m := c.connected()
			migration := c.Migrate(slotTag, c.other)
			finished := make(chan struct{})
			finish := sync.OnceFunc(func() {
				migration.Finish()
				close(finished)
			})
			c.home.Master().OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
				if isMasterCheck(cmd) && slices.Contains(cmd.Args, resource) {
					go finish()
					a.Until = finished
				}
				return a
			})
			var first atomic.Pointer[fakeredis.Command]
			c.other.Master().OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
				if slices.Contains(cmd.Args, resource) {
					first.CompareAndSwap(nil, &cmd)
				}
				return a
			})
			c.mustLock(m, resource)
			<-finished
			require.Equal(t, "the check came first", isMasterCheck(*first.Load()), false)
		})
	}
}

// A manager notices a promotion under an address of its first slot map, even if it has never used that shard.
func TestClusterGrace_Failback(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		rival := c.connected()
		faketime.Advance(time.Second)
		c.home.Failover()
		faketime.Advance(time.Second)
		held := c.mustLock(c.newManager(), slotTag+"a", longTTL)
		masterLosses["promotion"](c.home)
		c.requireLossFirst(held, rival)
	})
}

// That also holds if the first check of that shard has failed.
func TestClusterGrace_FailedSample(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		first := c.home.Master()
		countChecks(first, "ERR try again")
		rival := c.connected()
		faketime.Advance(time.Minute)
		countChecks(first, "")
		c.home.Failover()
		faketime.Advance(time.Second)
		held := c.mustLock(c.newManager(), slotTag+"a", longTTL)
		masterLosses["promotion"](c.home)
		c.requireLossFirst(held, rival)
	})
}

// A master that takes over the address of another has a grace period, even if it is old and was never promoted.
func TestClusterGrace_MovedAddress(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		rival := c.connected()
		held := c.mustLock(c.newManager(), slotTag+"a", longTTL)
		faketime.Advance(time.Second)
		c.home.Master().FlushAll()
		c.home.Master().SetRunID("another")
		c.requireLossFirst(held, rival)
	})
}

// A heartbeat that a master refuses is repeated at the next tick, because a rival may have met the next master.
func TestClusterGrace_RefusedHeartbeat(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		held := c.mustLock(c.connected(), slotTag+"a", longTTL)
		checks := countChecks(c.home.Master(), "CLUSTERDOWN The cluster is down")
		for start := time.Now(); checks.Load() == 0 && time.Since(start) < noticeTime; {
			faketime.Advance(time.Millisecond)
		}
		countChecks(c.home.Master(), "")
		masterLosses["promotion"](c.home)
		faketime.Advance(time.Second / 2)
		require.ErrorIs(t, held.Err(), redlock.ErrLost)
	})
}

// Neither an error for one heartbeat nor an acquire that the ACL denies ends the heartbeats of a master.
func TestClusterGrace_Errors(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		holder, rival := c.newManager(), c.connected()
		held := c.mustLock(holder, slotTag+"a", longTTL)
		countChecks(c.home.Master(), "ERR try again")
		faketime.Advance(noticeTime)
		c.home.Master().OnCommand(denyKey(slotTag + "denied"))
		require.ErrorContains(t, holder.Do(t.Context(), slotTag+"denied", noWork), "NOPERM")
		c.home.Master().StartEmpty()
		c.requireLossFirst(held, rival)
	})
}

// A migration that stays open makes the holders check their locks once, and not with each heartbeat.
func TestClusterGrace_OpenMigration(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m := c.newManager()
		c.mustLock(m, otherTag+"a", longTTL)
		c.timeLock(m, slotTag)
		c.Migrate(slotTag, c.Shards()[1])
		faketime.Advance(20 * time.Second)
		checks := slices.DeleteFunc(c.other.Master().Commands(), func(command fakeredis.Command) bool {
			isScript := strings.HasPrefix(command.Name, "EVAL") && !isMasterCheck(command)
			return !isScript || !slices.Contains(command.Args, otherTag+"a")
		})
		require.Between(t, "scripts for the lock on another shard", len(checks), 1, 4)
	})
}

package redlock_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

const refusalWarning = "refuses INFO in a script"

// logged returns the log of the managers that are created next. Close them before reading it.
func (c *clusterRig) logged() *strings.Builder {
	log := new(strings.Builder)
	c.options = []redlock.Option{redlock.WithLogger(slog.New(slog.NewTextHandler(log, nil)))}
	return log
}

// A cluster that has answered a check gets all later ones, and a master that keeps refusing them causes one warning,
// whether the holder makes one call or is busy.
func TestClusterGrace_Throttled(t *testing.T) {
	t.Parallel()
	for _, calls := range []int{1, 200} {
		t.Run(fmt.Sprint("calls=", calls), func(t *testing.T) {
			onClusters(t, func(t *testing.T, c *clusterRig) {
				rival, log := c.connected(), c.logged()
				holder := c.newManager()
				held := c.mustLock(holder, slotTag+"a", longTTL)
				faketime.Advance(2 * time.Second)
				refused, busy := countChecks(c.other.Master(), "ERR throttled"), make(chan error)
				require.NoError(t, holder.Do(t.Context(), otherTag, noWork)) // outlasts the period of the refusal
				go func() {
					var err error
					for i := 1; i < calls && err == nil; i++ {
						err = holder.Do(t.Context(), otherTag, noWork)
						faketime.Sleep(noWait)
					}
					busy <- err
				}()
				faketime.Advance(noWait)
				requireAtLeast(t, "refused checks", refused.Load(), 1)
				c.home.Master().StartEmpty()
				c.mustLock(rival, held.Resource())
				lost := held.Err()
				require.NoError(t, <-busy)
				require.ErrorIs(t, lost, redlock.ErrLost)
				require.NoError(t, holder.Close(t.Context()))
				require.Equal(t, "warnings", strings.Count(log.String(), refusalWarning), 1)
			})
		})
	}
}

// A cluster that has never answered a check causes one warning, and a leader asks each master once a minute.
func TestClusterGrace_RefusalWarning(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		var checks []*atomic.Int64
		for _, shard := range c.Shards() {
			checks = append(checks, countChecks(shard.Master(), "ERR This Redis command is not allowed from script"))
		}
		log := c.logged()
		m := c.newManager()
		for _, resource := range c.onEach("a") {
			c.mustLock(m, resource, redlock.WithAutoRenew())
		}
		faketime.Advance(10*time.Minute + 30*time.Second)
		for _, n := range checks {
			require.Between(t, "the checks of a master", n.Load(), 10, 11)
		}
		c.timeLock(m, slotTag)
		require.NoError(t, m.Close(t.Context()))
		require.Equal(t, "warnings", strings.Count(log.String(), refusalWarning), 1)
	})
}

// The master that has granted a lock through a redirect gets a heartbeat, whichever lock its source has granted last.
func TestClusterGrace_RedirectedGrant(t *testing.T) {
	t.Parallel()
	for _, finished := range []bool{false, true} {
		for _, first := range []bool{false, true} {
			t.Run(fmt.Sprint("finished=", finished, ", first=", first), func(t *testing.T) {
				onClusters(t, func(t *testing.T, c *clusterRig) {
					holder, rival, stays, target := c.connected(), c.connected(), c.homeTag(), c.Shards()[1]
					if !first {
						c.timeLock(holder, stays)
					}
					if migration := c.Migrate(slotTag, target); finished {
						migration.Finish()
					}
					held := c.mustLock(holder, slotTag+"a", longTTL)
					c.timeLock(holder, stays)
					faketime.Advance(3 * time.Second)
					target.Master().StartEmpty()
					c.requireLossFirst(held, rival)
				})
			})
		}
	}
}

// That heartbeat comes once a second, during the migration and after it.
func TestClusterGrace_RedirectedHeartbeat(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m, target := c.connected(), c.Shards()[1]
		migration := c.Migrate(slotTag, target)
		c.mustLock(m, slotTag+"a", redlock.WithTTL(time.Hour))
		for _, step := range []func(){migration.MoveKeys, migration.Finish} {
			step()
			faketime.Advance(2 * time.Second)
			checks := countChecks(target.Master(), "")
			faketime.Advance(time.Minute)
			require.Between(t, "checks in a minute", checks.Load(), 59, 61)
		}
	})
}

// If one master has redirected grants to two others, both get heartbeats once the slots have moved.
func TestClusterGrace_TwoTargets(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		holder, rival, second, target := c.connected(), c.connected(), c.homeTag(), c.Shards()[1]
		migrations := []*fakeredis.Migration{c.Migrate(slotTag, target), c.Migrate(second, c.Shards()[2])}
		held := c.mustLock(holder, slotTag+"a", longTTL)
		c.mustLock(holder, second+"a", longTTL)
		each(migrations, (*fakeredis.Migration).Finish)
		faketime.Advance(5 * time.Second)
		target.Master().StartEmpty()
		c.requireLossFirst(held, rival)
	})
}

// The heartbeat for a silent target of a migration delays no call on the source.
func TestClusterGrace_SilentTarget(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m, stays, target := c.connected(), c.homeTag(), c.Shards()[1]
		held := c.mustLock(m, stays+"a", redlock.WithAutoRenew())
		c.Migrate(slotTag, target)
		c.timeLock(m, slotTag)
		faketime.Advance(2 * time.Second)
		target.Master().Pause()
		defer target.Master().Resume()
		for range 150 {
			c.requireNoPause(m, []string{stays})
			faketime.Advance(graceRetry)
		}
		requirelock.Held(t, held)
		require.Equal(t, "the target has been sent something", target.Master().InFlight(""), true)
	})
}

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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const refusalWarning = "refuses INFO in a script"

// logged returns the log of the managers that are created next. Close them before reading it.
func logged(c *rig.Cluster) *strings.Builder {
	log := new(strings.Builder)
	c.Options = []redlock.Option{redlock.WithLogger(slog.New(slog.NewTextHandler(log, nil)))}
	return log
}

// A cluster that has answered a check gets all later ones, and a master that keeps refusing them causes one warning,
// whether the holder makes one call or is busy.
func TestClusterGrace_Throttled(t *testing.T) {
	t.Parallel()
	for _, calls := range []int{1, 200} {
		t.Run(fmt.Sprint("calls=", calls), func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				rival, log := connected(c), logged(c)
				holder := c.NewManager()
				held := c.MustLock(holder, rig.SlotTag+"a", longTTL)
				faketime.Advance(2 * time.Second)
				refused, busy := rig.CountChecks(c.Other.Master(), "ERR throttled"), make(chan error)
				require.NoError(t, holder.Do(t.Context(), rig.OtherTag, rig.NoWork)) // outlasts the period of the refusal
				go func() {
					var err error
					for i := 1; i < calls && err == nil; i++ {
						err = holder.Do(t.Context(), rig.OtherTag, rig.NoWork)
						faketime.Sleep(noWait)
					}
					busy <- err
				}()
				faketime.Advance(noWait)
				rig.RequireAtLeast(t, "refused checks", refused.Load(), 1)
				c.Home.Master().StartEmpty()
				c.MustLock(rival, held.Resource())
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
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		var checks []*atomic.Int64
		for _, shard := range c.Shards() {
			checks = append(checks, rig.CountChecks(shard.Master(), "ERR This Redis command is not allowed from script"))
		}
		log := logged(c)
		m := c.NewManager()
		for _, resource := range onEach(c, "a") {
			c.MustLock(m, resource, redlock.WithAutoRenew())
		}
		faketime.Advance(10*time.Minute + 30*time.Second)
		for _, n := range checks {
			require.Between(t, "the checks of a master", n.Load(), 10, 11)
		}
		c.TimeLock(m, rig.SlotTag)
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
				rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
					holder, rival, stays, target := connected(c), connected(c), homeTag(c), c.Shards()[1]
					if !first {
						c.TimeLock(holder, stays)
					}
					if migration := c.Migrate(rig.SlotTag, target); finished {
						migration.Finish()
					}
					held := c.MustLock(holder, rig.SlotTag+"a", longTTL)
					c.TimeLock(holder, stays)
					faketime.Advance(3 * time.Second)
					target.Master().StartEmpty()
					requireLossFirst(c, held, rival)
				})
			})
		}
	}
}

// That heartbeat comes once a second, during the migration and after it.
func TestClusterGrace_RedirectedHeartbeat(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m, target := connected(c), c.Shards()[1]
		migration := c.Migrate(rig.SlotTag, target)
		c.MustLock(m, rig.SlotTag+"a", redlock.WithTTL(time.Hour))
		for _, step := range []func(){migration.MoveKeys, migration.Finish} {
			step()
			faketime.Advance(2 * time.Second)
			checks := rig.CountChecks(target.Master(), "")
			faketime.Advance(time.Minute)
			require.Between(t, "checks in a minute", checks.Load(), 59, 61)
		}
	})
}

// If one master has redirected grants to two others, both get heartbeats once the slots have moved.
func TestClusterGrace_TwoTargets(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		holder, rival, second, target := connected(c), connected(c), homeTag(c), c.Shards()[1]
		migrations := []*fakeredis.Migration{c.Migrate(rig.SlotTag, target), c.Migrate(second, c.Shards()[2])}
		held := c.MustLock(holder, rig.SlotTag+"a", longTTL)
		c.MustLock(holder, second+"a", longTTL)
		rig.Each(migrations, (*fakeredis.Migration).Finish)
		faketime.Advance(5 * time.Second)
		target.Master().StartEmpty()
		requireLossFirst(c, held, rival)
	})
}

// The heartbeat for a silent target of a migration delays no call on the source.
func TestClusterGrace_SilentTarget(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m, stays, target := connected(c), homeTag(c), c.Shards()[1]
		held := c.MustLock(m, stays+"a", redlock.WithAutoRenew())
		c.Migrate(rig.SlotTag, target)
		c.TimeLock(m, rig.SlotTag)
		faketime.Advance(2 * time.Second)
		target.Master().Pause()
		defer target.Master().Resume()
		for range 150 {
			requireNoPause(c, m, []string{stays})
			faketime.Advance(rig.GraceRetry)
		}
		requirelock.Held(t, held)
		require.Equal(t, "the target has been sent something", target.Master().InFlight(""), true)
	})
}

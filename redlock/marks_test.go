package redlock_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// requireRun triggers a job, and requires that it runs if and only if want is set.
func requireRun(t *testing.T, m *redlock.Manager, name string, want bool) {
	t.Helper()
	ran, err := recipes.Job{Manager: m, Name: name}.RunKey(t.Context(), "key", rig.NoWork)
	require.NoError(t, err)
	require.Equal(t, "ran "+name, ran, want)
}

// meetServer lets m find the server of resource, and write its marks there.
func meetServer(t *testing.T, m *redlock.Manager, resource string) {
	t.Helper()
	require.NoError(t, m.Do(t.Context(), resource, rig.NoWork))
	faketime.Advance(4 * time.Second)
}

// nameOn returns the name of a job whose key with the given suffix is on shard, and whose lock is not.
func nameOn(c *rig.Cluster, shard *fakeredis.Shard, suffix string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("job", i); c.Owner(name+suffix) == shard && c.Owner(name) != shard {
			return name
		}
	}
}

// runWithRecordApart runs jobs until one has its mark on the home shard, and the record of its release would be on the
// other. It returns that job's name.
func runWithRecordApart(c *rig.Cluster, m *redlock.Manager) string {
	c.T.Helper()
	for i := 0; ; i++ {
		name := fmt.Sprint("job", i)
		requireRun(c.T, m, name, true)
		token := c.Home.Master().Get(name + rig.MarkSuffix)
		if token != "" && c.Owner(name+rig.MarkSuffix+":cleared:"+token[:16]) == c.Other {
			return name
		}
	}
}

// keptData are the ways in which a new server has the data of the old one.
var keptData = map[string]func(*fakeredis.Node){
	"restart": (*fakeredis.Node).Start,
	"failover": func(n *fakeredis.Node) {
		n.Demote()
		n.SetRole("master")
		n.KillClients()
	},
}

// A released mark is not written to a new server that has kept the data.
func TestMarks_Released(t *testing.T) {
	t.Parallel()
	for name, replace := range keptData {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprint(name, ", nodes=", nodes), func(t *testing.T) {
				rig.OnBothTransportsWith(t, nodes, redlock.Config{KeyPrefix: "app:"}, func(t *testing.T, r *rig.Rig) {
					requireRun(t, r.Manager, "job", true)
					requireRun(t, r.Manager, "other", true)
					require.NoError(t, r.NewManager(r.Config).ForceUnlock(t.Context(), "job"+rig.MarkSuffix))
					rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("DEL", "app:other"+rig.MarkSuffix) })
					rig.Each(r.Nodes, replace)
					meetServer(t, r.Manager, "a")
					requireRun(t, r.Manager, "job", true)
					requireRun(t, r.Manager, "other", false)
				})
			})
		}
	}
}

// That also holds if the manager finds the new server only with the trigger that follows the release.
func TestMarks_ReleasedAfterRestart(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		requireRun(t, r.Manager, "job", true)
		r.Nodes[0].Start()
		faketime.Advance(20 * time.Second)
		require.NoError(t, r.NewManager(r.Config).ForceUnlock(t.Context(), "job"+rig.MarkSuffix))
		requireRun(t, r.Manager, "job", true)
	})
}

// A manager that has learned of a release does not write the mark to a later, empty server either. The mark of the
// second run is written back.
func TestMarks_SecondRun(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		requireRun(t, r.Manager, "job", true)
		require.NoError(t, r.NewManager(r.Config).ForceUnlock(t.Context(), "job"+rig.MarkSuffix))
		for _, restart := range []func(){r.Nodes[0].Start, r.Nodes[0].StartEmpty} {
			restart()
			meetServer(t, r.Manager, "a")
		}
		requireRun(t, r.Manager, "job", true)

		require.NoError(t, r.NewManager(r.Config).ForceUnlock(t.Context(), "job"+rig.MarkSuffix))
		requireRun(t, r.Manager, "job", true)
		for _, restart := range []func(){r.Nodes[0].Start, r.Nodes[0].StartEmpty} {
			restart()
			meetServer(t, r.Manager, "a")
			requireRun(t, r.Manager, "job", false)
		}
	})
}

// The record of a release has the mark's token and expiry, and is neither listed nor deleted. Other keys with such
// a name are, and neither a lock nor a mark of gocron gets one.
func TestMarks_Cleared(t *testing.T) {
	t.Parallel()
	rig.OnBothTransportsWith(t, 3, redlock.Config{KeyPrefix: "app:"}, func(t *testing.T, r *rig.Rig) {
		ctx, node := t.Context(), r.Nodes[0]
		requireRun(t, r.Manager, "job", true)
		_, err := recipes.Once{Manager: r.Manager, Name: "job", Period: time.Hour}.Do(ctx, rig.NoWork)
		require.NoError(t, err)
		faketime.Advance(time.Minute)
		for _, mark := range []string{"job" + rig.MarkSuffix, "job:period"} {
			token, ttl := node.Get("app:"+mark), node.PTTL("app:"+mark)
			require.NoError(t, r.ForceUnlock(ctx, mark))
			cleared := "app:" + mark + ":cleared:" + token[:16]
			r.RequireKeys(cleared, 3)
			require.Equal(t, "the token", node.Get(cleared), token)
			require.Equal(t, "the TTL", node.PTTL(cleared), ttl)
		}
		for _, resource := range []string{"a:run:b", "gocron:started:job:a"} {
			require.NoError(t, r.ForceUnlock(ctx, r.MustLock(r.Manager, resource).Resource()))
		}
		r.MustLock(r.Manager, "a:cleared:0123456789abcdef")
		for _, list := range []func(context.Context, string) (redlock.Listing, error){r.List, r.ListAll} {
			listing, err := list(ctx, "")
			require.NoError(t, err)
			require.Equal(t, "locks", len(listing.Locks), 1)
			require.Equal(t, "marks and other strings", len(listing.Marks)+listing.Skipped, 0)
		}
		removed, err := r.ForceUnlockAll(ctx, "")
		require.NoError(t, err)
		require.Equal(t, "removed", removed, 1)
		require.Equal(t, "keys", len(node.Keys()), 2)
	})
}

// onCleared returns a function for OnCommand that applies an action to the commands for the record of a release.
func onCleared(action fakeredis.Action) func(fakeredis.Command) fakeredis.Action {
	return func(c fakeredis.Command) (a fakeredis.Action) {
		if strings.Contains(strings.Join(c.Args, " "), ":cleared:") {
			return action
		}
		return a
	}
}

var clearedFaults = map[string]fakeredis.Action{"refused": {Reply: "-OOM no memory\r\n"}, "silent": {Drop: true}}

// A mark is released in time although its record cannot be written, and is written back in time although its record
// cannot be read.
func TestMarks_ClearedUnavailable(t *testing.T) {
	t.Parallel()
	for name, fault := range clearedFaults {
		t.Run(name, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				m := connected(c)
				job := runWithRecordApart(c, m)
				faketime.Advance(time.Second)
				c.Other.Master().OnCommand(onCleared(fault))
				defer c.Other.Master().OnCommand(nil)
				masterLosses["promotion"](c.Home)
				c.TimeLock(m, rig.SlotTag)
				require.Equal(t, "the mark is back", c.Home.Master().Exists(job+rig.MarkSuffix), true)

				require.NoError(t, m.ForceUnlock(rig.WithTimeout(t, time.Second/2), job+rig.MarkSuffix))
				require.Equal(t, "the mark is left", c.Home.Master().Exists(job+rig.MarkSuffix), false)
			})
		})
	}
}

// A new shard does not bring a released mark back, whether it gets that mark's slot or another. A resharding to an
// old master writes no mark at all.
func TestMarks_Resharding(t *testing.T) {
	t.Parallel()
	for _, young := range []bool{false, true} {
		for _, moved := range []string{rig.SlotTag, rig.OtherTag} {
			t.Run(fmt.Sprint("young=", young, ", moved=", moved), func(t *testing.T) {
				rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
					const job = rig.SlotTag + "job"
					m := connected(c)
					requireRun(t, m, job, true)
					c.MustLock(m, moved+"held", redlock.WithAutoRenew())
					target := c.Shards()[1]
					if young {
						require.NoError(t, c.NewManager().ForceUnlock(t.Context(), job+rig.MarkSuffix))
						target = c.AddShard()
						target.Master().StartEmpty()
					} else {
						c.Home.Master().Do("DEL", job+rig.MarkSuffix)
					}
					c.Migrate(moved, target).Finish()
					meetServer(t, m, moved)
					requireRun(t, m, job, true)
				})
			})
		}
	}
}

// A second manager finds the mark of a Once that waits for its lock after a failover. If that run does not start, the
// mark comes back neither then, nor with a failover of its own shard.
func TestMarks_NotStarted(t *testing.T) {
	t.Parallel()
	notStarted := func(context.Context, *redlock.Lock) error { return recipes.ErrNotStarted }
	for name, end := range map[string]struct {
		timeout time.Duration
		denied  bool
		want    error
		cause   string
	}{
		"timeout":       {time.Second, false, context.DeadlineExceeded, graceCause},
		"ErrNotStarted": {time.Minute, false, recipes.ErrNotStarted, "has not started"},
		"denied":        {time.Minute, true, redlock.ErrNoQuorum, "NOPERM"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				job := nameOn(c, c.Home, ":period")
				first := recipes.Once{Manager: connected(c), Name: job, Period: time.Hour}
				second := first
				second.Manager = connected(c)
				faketime.Advance(time.Minute)
				c.Owner(job).Failover()
				ended := make(chan error)
				go func() {
					_, err := first.Do(rig.WithTimeout(t, end.timeout), notStarted)
					ended <- err
				}()
				faketime.Advance(time.Second / 2)
				ran, err := second.Do(t.Context(), rig.NoWork)
				require.NoError(t, err)
				require.Equal(t, "ran during the wait", ran, false)
				if end.denied {
					c.Owner(job).Master().OnCommand(rig.DenyKey(job))
				}
				err = <-ended
				require.ErrorIs(t, err, end.want)
				require.ErrorContains(t, err, end.cause)
				c.Owner(job).Master().OnCommand(nil)
				meetServer(t, second.Manager, job)
				c.Home.Failover()
				meetServer(t, second.Manager, rig.SlotTag)
				ran, err = second.Do(t.Context(), rig.NoWork)
				require.NoError(t, err)
				require.Equal(t, "ran", ran, true)
			})
		})
	}
}

// A new master gets its marks, and the other masters get none. Both marks are deleted, so a job is skipped only if its
// mark was written back.
func TestMarks_OtherShard(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := connected(c)
		for _, job := range []string{rig.SlotTag, rig.OtherTag} {
			requireRun(t, m, job, true)
			c.Owner(job).Master().Do("DEL", job+rig.MarkSuffix)
		}
		faketime.Advance(time.Minute)
		c.Other.Failover()
		meetServer(t, m, rig.OtherTag)
		requireRun(t, m, rig.OtherTag, false)
		requireRun(t, m, rig.SlotTag, true)
	})
}

// A new master gets its marks even if the only call that has met it was redirected, and did not wait.
func TestMarks_MetByRedirect(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := connected(c)
		requireRun(t, m, rig.SlotTag+"job", true)
		faketime.Advance(time.Minute)
		masterLosses["promotion"](c.Home)
		require.ErrorIs(t, m.Do(rig.WithTimeout(t, time.Second), rig.SlotTag, rig.NoWork), redlock.ErrNoQuorum)
		require.Equal(t, "the mark is back", c.Home.Master().Exists(rig.SlotTag+"job"+rig.MarkSuffix), true)
	})
}

// A promoted master gets its marks even while the slot map cannot be reloaded.
func TestMarks_StaleSlotMap(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := connected(c)
		requireRun(t, m, rig.SlotTag+"job", true)
		faketime.Advance(time.Minute)
		for _, shard := range c.Shards() {
			for _, n := range []*fakeredis.Node{shard.Master(), shard.Replica()} {
				n.OnCommand(rig.When("CLUSTER", fakeredis.Action{Reply: "-ERR try again\r\n"}))
				time.AfterFunc(4*time.Second, func() { n.OnCommand(nil) })
			}
		}
		masterLosses["promotion"](c.Home)
		requireRun(t, m, rig.SlotTag+"job", false)
	})
}

// A new server that stalls at any point gets each mark once.
func TestMarks_Stall(t *testing.T) {
	t.Parallel()
	const jobs, stall = 1024, 800 * time.Millisecond
	isWrite := func(c fakeredis.Command) bool {
		return slices.ContainsFunc(c.Args, func(arg string) bool { return strings.HasSuffix(arg, " (mark)") })
	}
	for name, stallsAt := range map[string]func(fakeredis.Command) bool{
		"first command": func(c fakeredis.Command) bool { return strings.Contains(fmt.Sprint(c.Args), rig.MarkSuffix) },
		"first write":   isWrite,
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				for i := range jobs {
					requireRun(t, r.Manager, fmt.Sprint(i), true)
				}
				var stalled atomic.Bool
				var writes atomic.Int64
				r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
					if stallsAt(c) && !stalled.Swap(true) {
						r.Nodes[0].Stall(true)
						time.AfterFunc(stall, func() { r.Nodes[0].Stall(false) })
					}
					if isWrite(c) {
						writes.Add(1)
					}
					return a
				})
				r.Nodes[0].StartEmpty()
				meetServer(t, r.Manager, "a")
				require.Equal(t, "stalled", stalled.Load(), true)
				require.Equal(t, "marks", len(r.Nodes[0].Keys()), jobs)
				require.Equal(t, "writes", writes.Load(), jobs)
			})
		})
	}
}

// The log has one line for each server that has lacked marks.
func TestMarks_Log(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		var log bytes.Buffer
		m := r.NewManager(r.Config, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		for _, job := range []string{"a", "b", "c", "d", "e"} {
			requireRun(t, m, job, true)
		}
		r.Nodes[0].StartEmpty()
		r.Nodes[1].Start()
		meetServer(t, m, "a")
		require.NoError(t, m.Close(t.Context()))
		require.Equal(t, "lines in "+log.String(), strings.Count(log.String(), "lacked the marks"), 1)
		const want = `lacked the marks of jobs" node=10.0.0.1:6379 count=5 marks="[a:run:key b:run:key c:run:key]"`
		require.Equal(t, want+" is in "+log.String(), strings.Contains(log.String(), want), true)
	})
}

// A released mark does not come back while two nodes of a quorum restart empty in turn, even if the third answers only
// after the mark was written.
func TestMarks_ReleasedOnQuorum(t *testing.T) {
	t.Parallel()
	for _, silence := range []time.Duration{0, 40 * time.Second} {
		t.Run(fmt.Sprint("silence=", silence), func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				requireRun(t, r.Manager, "job", true)
				require.NoError(t, r.NewManager(r.Config).ForceUnlock(t.Context(), "job"+rig.MarkSuffix))
				if silence > 0 {
					r.Nodes[2].OnCommand(onCleared(clearedFaults["refused"]))
				}
				r.Nodes[0].StartEmpty()
				if silence > 0 {
					r.Nodes[1].FlushAll()
				}
				meetServer(t, r.Manager, "a")
				r.Nodes[1].StartEmpty()
				meetServer(t, r.Manager, "a")
				if silence > 0 {
					r.RequireKeys("job"+rig.MarkSuffix, 2)
					faketime.Advance(silence)
					r.Nodes[2].OnCommand(nil)
					faketime.Advance(2 * time.Second)
				}
				r.RequireKeys("job"+rig.MarkSuffix, 0)
				requireRun(t, r.Manager, "job", true)
			})
		})
	}
}

// A released mark does not come back while the masters of a cluster restart one after the other with their data.
func TestMarks_ReleasedOnCluster(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := connected(c)
		job := runWithRecordApart(c, m)
		require.NoError(t, c.NewManager().ForceUnlock(t.Context(), job+rig.MarkSuffix))
		c.Other.Master().Kill()
		c.Home.Master().Start()
		meetServer(t, m, rig.SlotTag)
		require.Equal(t, "the mark is back without its record", c.Home.Master().Exists(job+rig.MarkSuffix), true)
		c.Other.Master().Start()
		faketime.Advance(5 * time.Second)
		requireRun(t, m, job, true)
	})
}

// A manager also removes a released mark that another has written back before it exited, whether it finds the record at
// once or later.
func TestMarks_WrittenByOther(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]fakeredis.Action{"at once": {}, "later": clearedFaults["refused"]} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				const key = "job" + rig.MarkSuffix
				requireRun(t, r.Manager, "job", true)
				node, token := r.Nodes[0], r.Nodes[0].Get(key)
				require.NoError(t, r.NewManager(r.Config).ForceUnlock(t.Context(), key))
				node.OnCommand(onCleared(fault))
				node.Set(key, token, time.Hour)
				node.Start()
				meetServer(t, r.Manager, "a")
				node.OnCommand(nil)
				faketime.Advance(2 * time.Second)
				requireRun(t, r.Manager, "job", true)
			})
		})
	}
}

// A mark that nobody has released survives an empty restart beside a node that does not answer.
func TestMarks_DeadNode(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"dead": (*fakeredis.Node).Kill, "frozen": (*fakeredis.Node).Pause,
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				requireRun(t, r.Manager, "job", true)
				fault(r.Nodes[2])
				rig.Each(r.Nodes[:2], (*fakeredis.Node).StartEmpty)
				requireRun(t, r.Manager, "job", false)
				faketime.Advance(2 * time.Minute)
				r.RequireKeys("job"+rig.MarkSuffix, 3)
				r.ClearFaults(2)
				faketime.Advance(time.Minute)
				requireRun(t, r.NewManager(r.Config), "job", false)
			})
		})
	}
}

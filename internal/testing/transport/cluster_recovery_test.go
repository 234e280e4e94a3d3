package transport_test

import (
	"context"
	"fmt"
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
	"github.com/redlock-go/redlock/redlock"
)

// clusterEvents are the routine changes of a cluster. Each returns when a new manager can
// acquire a lock in the slot of rig.SlotTag.
var clusterEvents = map[string]func(c *rig.Cluster){
	"restart": func(c *rig.Cluster) {
		c.Home.Master().Kill()
		faketime.Advance(outage)
		c.Home.Master().Start()
	},
	"planned-failover": func(c *rig.Cluster) { c.Home.Failover() },
	"killed-master": func(c *rig.Cluster) {
		c.Home.Master().Kill()
		electReplica(c)
	},
	"frozen-master": func(c *rig.Cluster) {
		c.Home.Master().Pause()
		electReplica(c)
	},
	"moved-name": func(c *rig.Cluster) {
		c.Home.Failover()
		c.Home.SwapAddresses()
		faketime.Advance(outage)
		c.Net.Redirect(c.Home.Replica().Address(), c.Home.Master())
		c.Net.Redirect(c.Home.Master().Address(), c.Home.Replica())
	},
	"migrating":  func(c *rig.Cluster) { c.Migrate(rig.SlotTag, c.AddShard()).MoveKeys() },
	"scaled-out": func(c *rig.Cluster) { c.Migrate(rig.SlotTag, c.AddShard()).Finish() },
	"scaled-in": func(c *rig.Cluster) {
		added := c.AddShard()
		c.Migrate(rig.SlotTag, added).Finish()
		faketime.Advance(5 * time.Second) // a renewal makes even the idle manager follow the slot
		c.Migrate(rig.SlotTag, c.Home).Finish()
		c.RemoveShard(added)
		if c.Kind.Client {
			limitSlotMaps(added, 3)
		}
	},
	"reset": func(c *rig.Cluster) { c.Home.Master().KillClients() },
	"silent-drop": func(c *rig.Cluster) {
		for _, shard := range c.Shards() {
			shard.Master().DropConnections()
		}
	},
	"paused-writes": func(c *rig.Cluster) {
		unpause := c.Home.Master().PauseWrites()
		faketime.Advance(outage)
		unpause()
	},
}

// clusterGrace has the grace periods that follow the events.
var clusterGrace = map[string]time.Duration{
	"restart":          rig.MaxClusterGrace,
	"planned-failover": rig.FailoverGrace,
	"killed-master":    rig.FailoverGrace,
	"frozen-master":    rig.FailoverGrace,
	"moved-name":       rig.FailoverGrace,
}

// limitSlotMaps makes the members of a removed shard refuse to send their empty slot map after n times. The
// application's client asks a member at random, so nothing else limits how often in a row it gets that map.
func limitSlotMaps(removed *fakeredis.Shard, n int32) {
	var sent atomic.Int32
	refuseLater := func(c fakeredis.Command) (a fakeredis.Action) {
		if c.Name == "CLUSTER" && c.Args[0] == "slots" && sent.Add(1) > n {
			a.Reply = "-ERR no slot map\r\n"
		}
		return a
	}
	removed.Master().OnCommand(refuseLater)
	removed.Replica().OnCommand(refuseLater)
}

// electReplica replaces a master that has stopped replying, in the steps of a real failover.
func electReplica(c *rig.Cluster) {
	faketime.Advance(outage / 2)
	c.Home.MarkFailed()
	faketime.Advance(outage / 2)
	c.Home.Failover()
}

// Every kind of cluster node recovers from every routine event. See requireRecovery. Package table has
// the two usual kinds with the usual events.
func TestCluster_Recovery(t *testing.T) {
	t.Parallel()
	for name, event := range clusterEvents {
		for kindName, kind := range rig.ClusterKinds {
			usualKind := kindName == "seeds" || kindName == "client"
			if usualKind && name != "moved-name" && name != "scaled-in" {
				continue
			}
			limit := rig.RecoveryTime + clusterGrace[name]
			if kind.Client && name == "frozen-master" { // the client may be loading its slot map from that master
				limit += defaultReadTimeout
			}
			t.Run(name+"/"+kindName, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					c := rig.NewCluster(t, kind)
					requireRecovery(t, c.Net, c.NewManagerVia, limit, func() { event(c) })
				})
			})
		}
	}
}

// A manager that has its own client recovers from a failover after which CLUSTER SHARDS omits the shard's slots.
func TestCluster_OmittedSlots(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"seeds", "seeds-replicas", "member"} {
		for _, event := range []string{"killed-master", "frozen-master"} {
			t.Run(event+"/"+kind, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					c := rig.NewCluster(t, rig.ClusterKinds[kind])
					c.OmitSlotsAfterFailover()
					limit := rig.RecoveryTime + clusterGrace[event]
					// For a key without a master, go-redis pings another one under our mutex, which stops fake time.
					for _, shard := range c.Shards() {
						shard.Master().SetDelay(0, 0)
						shard.Replica().SetDelay(0, 0)
					}
					requireRecovery(t, c.Net, c.NewManagerVia, limit, func() { clusterEvents[event](c) })
				})
			})
		}
	}
}

// A lock excludes others in every step of its slot's migration, and is released where it ends up.
func TestCluster_Migration(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		const resource = rig.SlotTag + "a"
		holder, rival := c.NewManager(), c.NewManager()
		lock := c.MustLock(holder, resource)
		migration := c.Migrate(rig.SlotTag, c.Other)

		// The redirect for a new key must not lead the next acquire away from the held one.
		c.MustLock(rival, rig.SlotTag+"new")
		require.Equal(t, "the target has the new key", c.Other.Master().Exists(rig.SlotTag+"new"), true)
		requirelock.Taken(t, rival, resource)

		for _, step := range []func(){migration.MoveKeys, migration.Finish} {
			step()
			requirelock.Taken(t, rival, resource)
			require.NoError(t, lock.Extend(t.Context(), 0))
		}
		require.Equal(t, "the target has the key", c.Other.Master().Exists(resource), true)
		require.NoError(t, lock.Unlock(t.Context()))
		require.Equal(t, "the target has the released key", c.Other.Master().Exists(resource), false)
	})
}

// A fenced acquire, which has two keys, waits for the end of a migration. Its token still increases.
func TestCluster_FenceDuringMigration(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := c.NewManager()
		before := c.MustLock(m, rig.SlotTag, redlock.WithFence())
		require.NoError(t, before.Unlock(t.Context()))

		const duration = 650 * time.Millisecond
		start := time.Now()
		time.AfterFunc(duration, c.Migrate(rig.SlotTag, c.Other).Finish)
		after := c.MustLock(m, rig.SlotTag, redlock.WithFence())
		require.Between(t, "the time to acquire", time.Since(start), duration, duration+120*time.Millisecond)
		if after.Fence() <= before.Fence() {
			t.Errorf("Fence = %d after the migration, want more than %d", after.Fence(), before.Fence())
		}
	})
}

// An acquisition with two keys fails in a long migration, unless WithWait outlasts that.
func TestCluster_WaitDuringMigration(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		m := c.NewManager()
		require.NoError(t, m.Ping(t.Context()))
		time.AfterFunc(20*time.Second, c.Migrate(rig.SlotTag, c.Other).Finish)
		_, err := m.Lock(t.Context(), rig.SlotTag, redlock.WithFence())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		_, err = m.Lock(t.Context(), rig.SlotTag, redlock.WithFence(), redlock.WithWait(time.Minute))
		require.NoError(t, err)
	})
}

// With Replicas, a grant counts only if the replica of the master that made it has confirmed it,
// also after a redirect.
func TestCluster_ReplicasAfterRedirect(t *testing.T) {
	t.Parallel()
	for name, redirect := range map[string]func(*fakeredis.Migration){
		"ASK":   (*fakeredis.Migration).MoveKeys,
		"MOVED": (*fakeredis.Migration).Finish,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rig.NewCluster(t, rig.ClusterKinds["client-replicas"])
				m := c.NewManager()
				require.NoError(t, m.Ping(t.Context()))
				redirect(c.Migrate(rig.SlotTag, c.Other))

				c.Other.Master().SetReplicas(0, 0)
				_, err := m.TryLock(t.Context(), rig.SlotTag+"a")
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.ErrorContains(t, err, "replica")

				c.Other.Master().SetReplicas(1, 0)
				c.MustLock(m, rig.SlotTag+"b")
			})
		})
	}
}

// A frozen master does not delay the locks on other shards, and the error for its own names it.
func TestCluster_FrozenShard(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		const elsewhere = "{a}"
		require.Equal(t, "the shard of "+elsewhere, c.Owner(elsewhere), c.Other)
		m := c.NewManager()
		c.MustLock(m, rig.SlotTag+"warm")
		c.MustLock(m, elsewhere+"warm")
		c.Home.Master().Pause()
		defer c.Home.Master().Resume()

		failed := make(chan error, 1)
		go func() {
			_, err := m.TryLock(t.Context(), rig.SlotTag)
			failed <- err
		}()
		for i := range 50 {
			faketime.Advance(callInterval)
			start := time.Now()
			c.MustLock(m, fmt.Sprint(elsewhere, i))
			require.Between(t, "the time to acquire on another shard", time.Since(start), rig.RTT, 5*rig.RTT)
		}
		err := require.Receive(t, "the call on the frozen shard", failed)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, "master "+c.Home.Master().Address())
	})
}

// More calls for a dead master than a manager runs at a time do not delay the locks on other shards.
func TestCluster_BurstOnDeadShard(t *testing.T) {
	t.Parallel()
	rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
		const elsewhere = "{a}"
		m := c.NewManager()
		c.MustLock(m, rig.SlotTag+"warm")
		c.MustLock(m, elsewhere+"warm")
		c.Home.Master().Kill()
		var calls sync.WaitGroup
		defer calls.Wait()
		var returned atomic.Int64
		for i := range 15 {
			for j := range 200 {
				calls.Go(func() {
					_, _ = m.IsLocked(t.Context(), fmt.Sprint(rig.SlotTag, i, j))
					returned.Add(1)
				})
			}
			faketime.Advance(callInterval)
			start := time.Now()
			c.MustLock(m, fmt.Sprint(elsewhere, i))
			require.Between(t, "the time to acquire on another shard", time.Since(start), rig.RTT, 5*rig.RTT)
		}
		require.Equal(t, "calls that no longer wait for the dead shard", returned.Load(), 0)
	})
}

// A silent seed does not keep a manager from discovering the cluster through the others.
func TestCluster_SilentSeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
		c.Other.Master().Pause()
		defer c.Other.Master().Resume()
		for i := range 10 { // the seeds are tried in random order
			start := time.Now()
			c.MustLock(c.NewManager(), fmt.Sprint(rig.SlotTag, i))
			require.Between(t, "the time to acquire", time.Since(start), 0, 500*time.Millisecond)
		}
	})
}

// A release wakes a waiter on the shard that has the slot now. That can be the one that has ended its subscription.
func TestCluster_WaiterFollowsSlot(t *testing.T) {
	t.Parallel()
	for name, returns := range map[string]bool{"moved": false, "moved back": true} {
		t.Run(name, func(t *testing.T) {
			rig.OnClusters(t, func(t *testing.T, c *rig.Cluster) {
				lock := c.MustLock(c.NewManager(), rig.SlotTag, redlock.WithTTL(time.Hour))
				waiter := c.NewManager()
				served := make(chan error, 1)
				go func() { served <- waiter.Do(t.Context(), rig.SlotTag, rig.NoWork) }()
				faketime.Advance(time.Second)
				c.Migrate(rig.SlotTag, c.Other).Finish()
				if returns {
					c.Migrate(rig.SlotTag, c.Home).Finish()
				}
				faketime.Advance(5 * time.Second)

				require.NoError(t, lock.Unlock(t.Context()))
				released := time.Now()
				require.NoError(t, require.Receive(t, "the waiter", served))
				require.Between(t, "the time of the handoff", time.Since(released), 0, 10*rig.RTT)
			})
		})
	}
}

// A lock that a dead shard cannot confirm is renewed early a few times, and then at the usual interval.
func TestCluster_RenewBesideDeadShard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
		r := rig.NewOn(t, c.Net, 2, redlock.Config{})
		nodes := []redlock.Node{{Cluster: c.Seeds}, {Host: rig.NodeHost(0)}, {Host: rig.NodeHost(1)}}
		lock := r.MustLock(r.NewManager(redlock.Config{Nodes: nodes}), rig.SlotTag, redlock.WithAutoRenew())
		faketime.Advance(time.Second)
		c.Home.Master().Kill()
		defer c.Home.Master().Start()
		before := rig.CountCommands(r.Nodes[0], "EVALSHA")
		faketime.Advance(time.Minute)
		require.NoError(t, lock.Err())
		require.Between(t, "renewals in a minute", rig.CountCommands(r.Nodes[0], "EVALSHA")-before, 18, 30)
	})
}

// A shard that returns without a renewed lock gets it back at once, and not only with the next renewal.
func TestCluster_RepairAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
		r := rig.NewOn(t, c.Net, 2, redlock.Config{})
		nodes := []redlock.Node{{Cluster: c.Seeds}, {Host: rig.NodeHost(0)}, {Host: rig.NodeHost(1)}}
		r.MustLock(r.NewManager(redlock.Config{Nodes: nodes, TTL: time.Hour}), rig.SlotTag, redlock.WithAutoRenew())
		for range 2 { // a renewal can be due by chance
			c.Home.Master().Kill()
			faketime.Advance(2 * time.Minute)
			c.Home.Master().StartEmpty()
			faketime.Advance(time.Second)
			require.Equal(t, "the key is on the restarted shard", c.Home.Master().Exists(rig.SlotTag), true)
		}
	})
}

// A full semaphore is reported as taken while a shard is dead that has its queue, but none of its permits.
func TestCluster_SemaphoreBesideDeadShard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
		name := "s"
		for c.Owner(name) != c.Home || c.Owner(name+":0") == c.Home {
			name += "s"
		}
		m := c.NewManager()
		c.MustLock(m, name, redlock.WithPermits(1), redlock.WithTTL(time.Hour))
		c.Home.Master().Kill()
		defer c.Home.Master().Start()
		_, err := m.IsLocked(t.Context(), name)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		_, err = m.Lock(rig.WithTimeout(t, time.Second), name, redlock.WithPermits(1))
		require.ErrorIs(t, err, redlock.ErrTaken)
	})
}

// A lone call that waits for a dead shard goes on as soon as the manager has found its master.
func TestCluster_WaitingCall(t *testing.T) {
	t.Parallel()
	for name, mend := range map[string]func(*rig.Cluster){
		"restart":  func(c *rig.Cluster) { c.Home.Master().Start() },
		"failover": func(c *rig.Cluster) { c.Home.Failover() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
				m := c.NewManager()
				c.MustLock(m, rig.SlotTag+"warm")
				dead := c.Home.Master()
				dead.Blackhole(name == "failover") // so that no probe ends meanwhile
				dead.Kill()
				found := make(chan time.Time, 1000)
				time.AfterFunc(620*time.Millisecond, func() {
					mend(c)
					c.Home.Master().OnCommand(func(command fakeredis.Command) (pass fakeredis.Action) {
						if command.Name == "INFO" {
							found <- time.Now()
						}
						return pass
					})
				})
				_, err := m.IsLocked(t.Context(), rig.SlotTag) // it leaves no release that would wake the shard
				require.NoError(t, err)
				require.Between(t, "the time since the master was found", time.Since(<-found), 0, 20*rig.RTT)
			})
		})
	}
}

// Once a shard has been dead for longer than a restart, a call for it fails as soon as a dial does.
func TestCluster_FailsFast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
		m := c.NewManager()
		c.MustLock(m, rig.SlotTag+"warm")
		c.Home.Master().Kill()
		defer c.Home.Master().Start()
		for i := range 10 {
			start := time.Now()
			_, err := m.IsLocked(t.Context(), rig.SlotTag)
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			if i > 0 {
				require.Between(t, "the time to fail", time.Since(start), 0, 100*time.Millisecond+10*rig.RTT)
			}
			faketime.Advance(330 * time.Millisecond)
		}
	})
}

// Close does not wait for the probe of a frozen master.
func TestCluster_CloseDuringProbe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
		m := c.NewManager()
		require.NoError(t, c.MustLock(m, rig.SlotTag).Unlock(t.Context()))
		c.Home.Master().Pause()
		defer c.Home.Master().Resume()
		go func() { _, _ = m.IsLocked(t.Context(), rig.SlotTag) }()
		faketime.Advance(1300 * time.Millisecond) // the pipeline has just timed out
		start := time.Now()
		require.NoError(t, m.Close(context.Background()))
		require.Between(t, "the time of Close", time.Since(start), 0, 200*time.Millisecond)
	})
}

// Close does not wait for a new client of the manager's own that is still asking a silent master.
func TestCluster_CloseDuringDiscovery(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*rig.Cluster, *redlock.Manager){
		"first use": func(*rig.Cluster, *redlock.Manager) {},
		"failover": func(c *rig.Cluster, m *redlock.Manager) {
			require.NoError(c.T, m.Ping(c.T.Context()))
			c.Home.Master().Kill()
			c.Home.Failover()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rig.NewCluster(t, rig.ClusterKinds["seeds"])
				m := c.NewManager()
				prepare(c, m)
				asked := make(chan struct{})
				noteAsked := sync.OnceFunc(func() { close(asked) })
				for _, shard := range c.Shards() {
					shard.Master().OnCommand(func(command fakeredis.Command) fakeredis.Action {
						if command.Name == "INFO" {
							noteAsked()
						}
						return fakeredis.Action{Drop: command.Name == "INFO"}
					})
				}
				go func() { _, _ = m.IsLocked(t.Context(), rig.SlotTag) }()
				require.Receive(t, "a request for INFO", asked)
				start := time.Now()
				require.NoError(t, m.Close(context.Background()))
				require.Between(t, "the time of Close", time.Since(start), 0, 200*time.Millisecond)
			})
		})
	}
}

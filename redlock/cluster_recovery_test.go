package redlock_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// slotTag starts the resources of these tests, so that they all share one slot.
const slotTag = "{b}"

// A clusterRig is an in-memory cluster of three shards, in fake time.
type clusterRig struct {
	*fakeredis.Cluster
	t     *testing.T
	net   *fakeredis.Net
	kind  clusterKind
	seeds []string

	// These are for new managers.
	keyPrefix string
	options   []redlock.Option

	home, other *fakeredis.Shard // initially, home has the slot of slotTag
}

// A clusterKind is one way to configure a cluster as a node.
type clusterKind struct {
	client   bool // the application's ClusterClient
	readOnly bool // of that client
	member   bool // the plain address of one member
	replicas int
	shards   int // 0 means 3
}

var clusterKinds = map[string]clusterKind{
	"seeds":           {},
	"seeds-replicas":  {replicas: 1},
	"member":          {member: true},
	"client":          {client: true},
	"client-replicas": {client: true, replicas: 1},
	"client-readonly": {client: true, readOnly: true},
}

// onClusters runs f for each kind, in a subtest with its own bubble and cluster.
func onClusters(t *testing.T, f func(t *testing.T, c *clusterRig)) {
	t.Helper()
	for name, kind := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { f(t, newClusterRig(t, kind)) })
		})
	}
}

func newClusterRig(t *testing.T, kind clusterKind) *clusterRig {
	t.Cleanup(func() { faketime.Sleep(10 * time.Second) }) // go-redis does not wait for its background dials
	c := &clusterRig{t: t, net: fakeredis.NewNet(), kind: kind}
	c.Cluster = c.net.StartCluster(t, cmp.Or(kind.shards, 3))
	for _, shard := range c.Shards() {
		configureShard(shard)
		c.seeds = append(c.seeds, shard.Master().Address())
	}
	c.home = c.Owner(slotTag)
	c.other = c.Shards()[2]
	return c
}

func configureShard(shard *fakeredis.Shard) {
	for _, n := range []*fakeredis.Node{shard.Master(), shard.Replica()} {
		n.SetDelay(rtt/2, rtt/2)
		n.SetReplicas(1, 0)
	}
}

func (c *clusterRig) addShard() *fakeredis.Shard {
	shard := c.AddShard()
	configureShard(shard)
	return shard
}

// newManager returns a manager whose only node is the cluster.
func (c *clusterRig) newManager() *redlock.Manager {
	c.t.Helper()
	return c.newManagerVia(c.net.DialContext)
}

func (c *clusterRig) newManagerVia(dial dialer) *redlock.Manager {
	c.t.Helper()
	node := redlock.Node{Cluster: c.seeds, Dialer: dial}
	switch {
	case c.kind.member:
		node = redlock.Node{Host: c.seeds[1], Dialer: dial}
	case c.kind.client:
		node = redlock.Client(c.newClient(redis.ClusterOptions{ReadOnly: c.kind.readOnly, Dialer: dial}))
	}
	return c.newManagerOn(node)
}

// newClient returns a client for the cluster that is closed with the test. options must have a Dialer.
func (c *clusterRig) newClient(options redis.ClusterOptions) *redis.ClusterClient {
	options.Addrs = slices.Clone(c.seeds)
	options.Protocol = 2
	options.DisableIdentity = true
	options.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	client := redis.NewClusterClient(&options)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (c *clusterRig) newManagerOn(node redlock.Node) *redlock.Manager {
	c.t.Helper()
	node.Replicas = c.kind.replicas
	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{node}, KeyPrefix: c.keyPrefix}, c.options...)
	require.NoError(c.t, err)
	c.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		require.NoError(c.t, m.Close(ctx))
	})
	return m
}

func (c *clusterRig) mustLock(m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	c.t.Helper()
	lock, err := m.TryLock(c.t.Context(), resource, opts...)
	require.NoError(c.t, err)
	return lock
}

// clusterEvents are the routine changes of a cluster. Each returns when a new manager can
// acquire a lock in the slot of slotTag.
var clusterEvents = map[string]func(c *clusterRig){
	"restart": func(c *clusterRig) {
		c.home.Master().Kill()
		faketime.Advance(outage)
		c.home.Master().Start()
	},
	"planned-failover": func(c *clusterRig) { c.home.Failover() },
	"killed-master": func(c *clusterRig) {
		c.home.Master().Kill()
		c.electReplica()
	},
	"frozen-master": func(c *clusterRig) {
		c.home.Master().Pause()
		c.electReplica()
	},
	"moved-name": func(c *clusterRig) {
		c.home.Failover()
		c.home.SwapAddresses()
		faketime.Advance(outage)
		c.net.Redirect(c.home.Replica().Address(), c.home.Master())
		c.net.Redirect(c.home.Master().Address(), c.home.Replica())
	},
	"migrating":  func(c *clusterRig) { c.Migrate(slotTag, c.addShard()).MoveKeys() },
	"scaled-out": func(c *clusterRig) { c.Migrate(slotTag, c.addShard()).Finish() },
	"scaled-in": func(c *clusterRig) {
		added := c.addShard()
		c.Migrate(slotTag, added).Finish()
		faketime.Advance(5 * time.Second) // a renewal makes even the idle manager follow the slot
		c.Migrate(slotTag, c.home).Finish()
		c.RemoveShard(added)
		if c.kind.client {
			limitSlotMaps(added, 3)
		}
	},
	"reset": func(c *clusterRig) { c.home.Master().KillClients() },
	"silent-drop": func(c *clusterRig) {
		for _, shard := range c.Shards() {
			shard.Master().DropConnections()
		}
	},
	"paused-writes": func(c *clusterRig) {
		unpause := c.home.Master().PauseWrites()
		faketime.Advance(outage)
		unpause()
	},
}

// clusterGrace has the grace periods that follow the events.
var clusterGrace = map[string]time.Duration{
	"restart":          maxClusterGrace,
	"planned-failover": failoverGrace,
	"killed-master":    failoverGrace,
	"frozen-master":    failoverGrace,
	"moved-name":       failoverGrace,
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
func (c *clusterRig) electReplica() {
	faketime.Advance(outage / 2)
	c.home.MarkFailed()
	faketime.Advance(outage / 2)
	c.home.Failover()
}

// Every kind of cluster node recovers from every routine event. See requireRecovery. Package table has
// the two usual kinds with the usual events.
func TestCluster_Recovery(t *testing.T) {
	t.Parallel()
	for name, event := range clusterEvents {
		for kindName, kind := range clusterKinds {
			usualKind := kindName == "seeds" || kindName == "client"
			if usualKind && name != "moved-name" && name != "scaled-in" {
				continue
			}
			limit := recoveryTime + clusterGrace[name]
			if kind.client && name == "frozen-master" { // the client may be loading its slot map from that master
				limit += defaultReadTimeout
			}
			t.Run(name+"/"+kindName, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					c := newClusterRig(t, kind)
					requireRecovery(t, c.net, c.newManagerVia, limit, func() { event(c) })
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
					c := newClusterRig(t, clusterKinds[kind])
					c.OmitSlotsAfterFailover()
					limit := recoveryTime + clusterGrace[event]
					// For a key without a master, go-redis pings another one under our mutex, which stops fake time.
					for _, shard := range c.Shards() {
						shard.Master().SetDelay(0, 0)
						shard.Replica().SetDelay(0, 0)
					}
					requireRecovery(t, c.net, c.newManagerVia, limit, func() { clusterEvents[event](c) })
				})
			})
		}
	}
}

// A lock excludes others in every step of its slot's migration, and is released where it ends up.
func TestCluster_Migration(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		const resource = slotTag + "a"
		holder, rival := c.newManager(), c.newManager()
		lock := c.mustLock(holder, resource)
		migration := c.Migrate(slotTag, c.other)

		// The redirect for a new key must not lead the next acquire away from the held one.
		c.mustLock(rival, slotTag+"new")
		require.Equal(t, "the target has the new key", c.other.Master().Exists(slotTag+"new"), true)
		requirelock.Taken(t, rival, resource)

		for _, step := range []func(){migration.MoveKeys, migration.Finish} {
			step()
			requirelock.Taken(t, rival, resource)
			require.NoError(t, lock.Extend(t.Context(), 0))
		}
		require.Equal(t, "the target has the key", c.other.Master().Exists(resource), true)
		require.NoError(t, lock.Unlock(t.Context()))
		require.Equal(t, "the target has the released key", c.other.Master().Exists(resource), false)
	})
}

// A fenced acquire, which has two keys, waits for the end of a migration. Its token still increases.
func TestCluster_FenceDuringMigration(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m := c.newManager()
		before := c.mustLock(m, slotTag, redlock.WithFence())
		require.NoError(t, before.Unlock(t.Context()))

		const duration = 650 * time.Millisecond
		start := time.Now()
		time.AfterFunc(duration, c.Migrate(slotTag, c.other).Finish)
		after := c.mustLock(m, slotTag, redlock.WithFence())
		require.Between(t, "the time to acquire", time.Since(start), duration, duration+120*time.Millisecond)
		if after.Fence() <= before.Fence() {
			t.Errorf("Fence = %d after the migration, want more than %d", after.Fence(), before.Fence())
		}
	})
}

// An acquisition with two keys fails in a long migration, unless WithWait outlasts that.
func TestCluster_WaitDuringMigration(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		m := c.newManager()
		require.NoError(t, m.Ping(t.Context()))
		time.AfterFunc(20*time.Second, c.Migrate(slotTag, c.other).Finish)
		_, err := m.Lock(t.Context(), slotTag, redlock.WithFence())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		_, err = m.Lock(t.Context(), slotTag, redlock.WithFence(), redlock.WithWait(time.Minute))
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
				c := newClusterRig(t, clusterKinds["client-replicas"])
				m := c.newManager()
				require.NoError(t, m.Ping(t.Context()))
				redirect(c.Migrate(slotTag, c.other))

				c.other.Master().SetReplicas(0, 0)
				_, err := m.TryLock(t.Context(), slotTag+"a")
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.ErrorContains(t, err, "replica")

				c.other.Master().SetReplicas(1, 0)
				c.mustLock(m, slotTag+"b")
			})
		})
	}
}

// A frozen master does not delay the locks on other shards, and the error for its own names it.
func TestCluster_FrozenShard(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		const elsewhere = "{a}"
		require.Equal(t, "the shard of "+elsewhere, c.Owner(elsewhere), c.other)
		m := c.newManager()
		c.mustLock(m, slotTag+"warm")
		c.mustLock(m, elsewhere+"warm")
		c.home.Master().Pause()
		defer c.home.Master().Resume()

		failed := make(chan error, 1)
		go func() {
			_, err := m.TryLock(t.Context(), slotTag)
			failed <- err
		}()
		for i := range 50 {
			faketime.Advance(callInterval)
			start := time.Now()
			c.mustLock(m, fmt.Sprint(elsewhere, i))
			require.Between(t, "the time to acquire on another shard", time.Since(start), rtt, 5*rtt)
		}
		err := require.Receive(t, "the call on the frozen shard", failed)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, "master "+c.home.Master().Address())
	})
}

// More calls for a dead master than a manager runs at a time do not delay the locks on other shards.
func TestCluster_BurstOnDeadShard(t *testing.T) {
	t.Parallel()
	onClusters(t, func(t *testing.T, c *clusterRig) {
		const elsewhere = "{a}"
		m := c.newManager()
		c.mustLock(m, slotTag+"warm")
		c.mustLock(m, elsewhere+"warm")
		c.home.Master().Kill()
		var calls sync.WaitGroup
		defer calls.Wait()
		var returned atomic.Int64
		for i := range 15 {
			for j := range 200 {
				calls.Go(func() {
					_, _ = m.IsLocked(t.Context(), fmt.Sprint(slotTag, i, j))
					returned.Add(1)
				})
			}
			faketime.Advance(callInterval)
			start := time.Now()
			c.mustLock(m, fmt.Sprint(elsewhere, i))
			require.Between(t, "the time to acquire on another shard", time.Since(start), rtt, 5*rtt)
		}
		require.Equal(t, "calls that no longer wait for the dead shard", returned.Load(), 0)
	})
}

// A silent seed does not keep a manager from discovering the cluster through the others.
func TestCluster_SilentSeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClusterRig(t, clusterKinds["seeds"])
		c.other.Master().Pause()
		defer c.other.Master().Resume()
		for i := range 10 { // the seeds are tried in random order
			start := time.Now()
			c.mustLock(c.newManager(), fmt.Sprint(slotTag, i))
			require.Between(t, "the time to acquire", time.Since(start), 0, 500*time.Millisecond)
		}
	})
}

// A release wakes a waiter on the shard that has the slot now. That can be the one that has ended its subscription.
func TestCluster_WaiterFollowsSlot(t *testing.T) {
	t.Parallel()
	for name, returns := range map[string]bool{"moved": false, "moved back": true} {
		t.Run(name, func(t *testing.T) {
			onClusters(t, func(t *testing.T, c *clusterRig) {
				lock := c.mustLock(c.newManager(), slotTag, redlock.WithTTL(time.Hour))
				waiter := c.newManager()
				served := make(chan error, 1)
				go func() { served <- waiter.Do(t.Context(), slotTag, noWork) }()
				faketime.Advance(time.Second)
				c.Migrate(slotTag, c.other).Finish()
				if returns {
					c.Migrate(slotTag, c.home).Finish()
				}
				faketime.Advance(5 * time.Second)

				require.NoError(t, lock.Unlock(t.Context()))
				released := time.Now()
				require.NoError(t, require.Receive(t, "the waiter", served))
				require.Between(t, "the time of the handoff", time.Since(released), 0, 10*rtt)
			})
		})
	}
}

// A lock that a dead shard cannot confirm is renewed early a few times, and then at the usual interval.
func TestCluster_RenewBesideDeadShard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClusterRig(t, clusterKinds["seeds"])
		r := newRigOn(t, c.net, 2, redlock.Config{})
		nodes := []redlock.Node{{Cluster: c.seeds}, {Host: nodeHost(0)}, {Host: nodeHost(1)}}
		lock := r.mustLock(r.newManager(redlock.Config{Nodes: nodes}), slotTag, redlock.WithAutoRenew())
		faketime.Advance(time.Second)
		c.home.Master().Kill()
		defer c.home.Master().Start()
		before := countCommands(r.nodes[0], "EVALSHA")
		faketime.Advance(time.Minute)
		require.NoError(t, lock.Err())
		require.Between(t, "renewals in a minute", countCommands(r.nodes[0], "EVALSHA")-before, 18, 30)
	})
}

// A shard that returns without a renewed lock gets it back at once, and not only with the next renewal.
func TestCluster_RepairAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClusterRig(t, clusterKinds["seeds"])
		r := newRigOn(t, c.net, 2, redlock.Config{})
		nodes := []redlock.Node{{Cluster: c.seeds}, {Host: nodeHost(0)}, {Host: nodeHost(1)}}
		r.mustLock(r.newManager(redlock.Config{Nodes: nodes, TTL: time.Hour}), slotTag, redlock.WithAutoRenew())
		for range 2 { // a renewal can be due by chance
			c.home.Master().Kill()
			faketime.Advance(2 * time.Minute)
			c.home.Master().StartEmpty()
			faketime.Advance(time.Second)
			require.Equal(t, "the key is on the restarted shard", c.home.Master().Exists(slotTag), true)
		}
	})
}

// A full semaphore is reported as taken while a shard is dead that has its queue, but none of its permits.
func TestCluster_SemaphoreBesideDeadShard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClusterRig(t, clusterKinds["seeds"])
		name := "s"
		for c.Owner(name) != c.home || c.Owner(name+":0") == c.home {
			name += "s"
		}
		m := c.newManager()
		c.mustLock(m, name, redlock.WithPermits(1), redlock.WithTTL(time.Hour))
		c.home.Master().Kill()
		defer c.home.Master().Start()
		_, err := m.IsLocked(t.Context(), name)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		_, err = m.Lock(withTimeout(t, time.Second), name, redlock.WithPermits(1))
		require.ErrorIs(t, err, redlock.ErrTaken)
	})
}

// A lone call that waits for a dead shard goes on as soon as the manager has found its master.
func TestCluster_WaitingCall(t *testing.T) {
	t.Parallel()
	for name, mend := range map[string]func(*clusterRig){
		"restart":  func(c *clusterRig) { c.home.Master().Start() },
		"failover": func(c *clusterRig) { c.home.Failover() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClusterRig(t, clusterKinds["seeds"])
				m := c.newManager()
				c.mustLock(m, slotTag+"warm")
				dead := c.home.Master()
				dead.Blackhole(name == "failover") // so that no probe ends meanwhile
				dead.Kill()
				found := make(chan time.Time, 1000)
				time.AfterFunc(620*time.Millisecond, func() {
					mend(c)
					c.home.Master().OnCommand(func(command fakeredis.Command) (pass fakeredis.Action) {
						if command.Name == "INFO" {
							found <- time.Now()
						}
						return pass
					})
				})
				_, err := m.IsLocked(t.Context(), slotTag) // it leaves no release that would wake the shard
				require.NoError(t, err)
				require.Between(t, "the time since the master was found", time.Since(<-found), 0, 20*rtt)
			})
		})
	}
}

// Once a shard has been dead for longer than a restart, a call for it fails as soon as a dial does.
func TestCluster_FailsFast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClusterRig(t, clusterKinds["seeds"])
		m := c.newManager()
		c.mustLock(m, slotTag+"warm")
		c.home.Master().Kill()
		defer c.home.Master().Start()
		for i := range 10 {
			start := time.Now()
			_, err := m.IsLocked(t.Context(), slotTag)
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			if i > 0 {
				require.Between(t, "the time to fail", time.Since(start), 0, 100*time.Millisecond+10*rtt)
			}
			faketime.Advance(330 * time.Millisecond)
		}
	})
}

// Close does not wait for the probe of a frozen master.
func TestCluster_CloseDuringProbe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClusterRig(t, clusterKinds["seeds"])
		m := c.newManager()
		require.NoError(t, c.mustLock(m, slotTag).Unlock(t.Context()))
		c.home.Master().Pause()
		defer c.home.Master().Resume()
		go func() { _, _ = m.IsLocked(t.Context(), slotTag) }()
		faketime.Advance(1300 * time.Millisecond) // the pipeline has just timed out
		start := time.Now()
		require.NoError(t, m.Close(context.Background()))
		require.Between(t, "the time of Close", time.Since(start), 0, 200*time.Millisecond)
	})
}

// Close does not wait for a new client of the manager's own that is still asking a silent master.
func TestCluster_CloseDuringDiscovery(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*clusterRig, *redlock.Manager){
		"first use": func(*clusterRig, *redlock.Manager) {},
		"failover": func(c *clusterRig, m *redlock.Manager) {
			require.NoError(c.t, m.Ping(c.t.Context()))
			c.home.Master().Kill()
			c.home.Failover()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClusterRig(t, clusterKinds["seeds"])
				m := c.newManager()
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
				go func() { _, _ = m.IsLocked(t.Context(), slotTag) }()
				require.Receive(t, "a request for INFO", asked)
				start := time.Now()
				require.NoError(t, m.Close(context.Background()))
				require.Between(t, "the time of Close", time.Since(start), 0, 200*time.Millisecond)
			})
		})
	}
}

package transport_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// shardTags has a hash tag for each shard of a rig.Cluster, in their order.
var shardTags = []string{"{b}", "{c}", "{a}"}

// A masterFault is the failure of one shard's master.
type masterFault struct {
	shard int
	begin func()
}

// onMasterFaults runs f for each master that is to be killed or frozen, by URI and through a client.
func onMasterFaults(t *testing.T, f func(t *testing.T, c *rig.Cluster, fault masterFault)) {
	t.Helper()
	faults := map[string]func(*fakeredis.Node){"killed": (*fakeredis.Node).Kill, "frozen": (*fakeredis.Node).Pause}
	for _, kind := range []string{"seeds", "client"} {
		for name, fail := range faults {
			for i, tag := range shardTags {
				t.Run(fmt.Sprintf("%s/%s-%d", kind, name, i), func(t *testing.T) {
					t.Parallel()
					synctest.Test(t, func(t *testing.T) {
						c := rig.NewCluster(t, rig.ClusterKinds[kind])
						shard := c.Shards()[i]
						require.Equal(t, "the shard of "+tag, c.Owner(tag), shard)
						f(t, c, masterFault{shard: i, begin: func() { fail(shard.Master()) }})
					})
				})
			}
		}
	}
}

// clusterCalls are the calls that have no key, and some that have one.
var clusterCalls = map[string]func(ctx context.Context, m *redlock.Manager, resource string){
	"Ping":           func(ctx context.Context, m *redlock.Manager, _ string) { _ = m.Ping(ctx) },
	"List":           func(ctx context.Context, m *redlock.Manager, _ string) { _, _ = m.List(ctx, "") },
	"ForceUnlockAll": func(ctx context.Context, m *redlock.Manager, _ string) { _, _ = m.ForceUnlockAll(ctx, "none") },
	"ForEachMaster": func(ctx context.Context, m *redlock.Manager, _ string) {
		_ = m.ForEachMaster(ctx, func(_ string, master redis.UniversalClient) error { return master.Ping(ctx).Err() })
	},
	"Inspect":     func(ctx context.Context, m *redlock.Manager, resource string) { _, _ = m.Inspect(ctx, resource) },
	"ForceUnlock": func(ctx context.Context, m *redlock.Manager, resource string) { _ = m.ForceUnlock(ctx, resource) },
	"Lock": func(ctx context.Context, m *redlock.Manager, resource string) {
		_, _ = m.Lock(ctx, resource, redlock.WithFence())
	},
}

// Whichever call meets a failed master, the other shards keep their locks, and grant new ones at once.
func TestCluster_HealthyShards(t *testing.T) {
	t.Parallel()
	for name, call := range clusterCalls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onMasterFaults(t, func(t *testing.T, c *rig.Cluster, fault masterFault) {
				m := c.NewManager()
				var held []*redlock.Lock
				for _, tag := range shardTags {
					held = append(held, c.MustLock(m, tag, redlock.WithAutoRenew()))
				}
				doomed := held[fault.shard]
				healthy := slices.Delete(held, fault.shard, fault.shard+1)

				fault.begin()
				var calling sync.WaitGroup
				defer calling.Wait()
				defer c.Shards()[fault.shard].Failover() // so that Close can release
				calling.Go(func() { call(rig.WithTimeout(t, 10*time.Second), m, doomed.Resource()+"other") })
				for i := range 24 { // for longer than the TTL
					faketime.Advance(500 * time.Millisecond)
					for _, lock := range healthy {
						require.NoError(t, lock.Err())
						start := time.Now()
						c.MustLock(m, fmt.Sprint(lock.Resource(), i))
						require.Between(t, "the time to acquire on a healthy shard", time.Since(start), rig.RTT, 5*rig.RTT)
					}
				}
				require.ErrorIs(t, doomed.Err(), redlock.ErrExpired)
			})
		})
	}
}

// Ping needs only the master of its own key. If that has failed, Ping names it, and succeeds again after the failover.
func TestCluster_PingDuringFailover(t *testing.T) {
	t.Parallel()
	onMasterFaults(t, func(t *testing.T, c *rig.Cluster, fault masterFault) {
		c.KeyPrefix = "lock:"
		m := c.NewManager()
		require.NoError(t, m.Ping(t.Context()))
		fault.begin()
		_, err := m.IsLocked(t.Context(), shardTags[fault.shard])
		require.ErrorIs(t, err, redlock.ErrNoQuorum)

		failed := c.Shards()[fault.shard]
		err = m.Ping(t.Context())
		if failed == c.Owner("lock:ping") {
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, "master "+failed.Master().Address())
		} else {
			require.NoError(t, err)
		}

		failed.Failover()
		faketime.Advance(rig.RecoveryTime)
		if c.Kind.Client { // it may be loading its slot map from a frozen master
			faketime.Advance(defaultReadTimeout)
		}
		require.NoError(t, m.Ping(t.Context()))
	})
}

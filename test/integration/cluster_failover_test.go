package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A master that is frozen or killed does not hold up calls for the other shards.
func TestCluster_DeadMaster(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.Flavors(), func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{NoReplicas: true})
		// This client never gives up, so a call queued behind the dead shard would fail.
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ReadTimeout: time.Hour})
		nodes := []redlock.Node{
			parse(t, c.URI()),
			parse(t, c.Masters[0].URI()),
			borrow(t, client),
			redlock.Client(interfaceClient{client}),
		}
		var patients, impatients []*redlock.Manager
		for _, node := range nodes {
			patients = append(patients, open(t, node))
			impatients = append(impatients, openDefault(t, node))
		}
		for _, m := range slices.Concat(patients, impatients) {
			for _, tag := range shardTags {
				require.Eventually(t, func() error { return cycle(t.Context(), m, tag) })
			}
		}

		c.Masters[0].Pause(t)
		for _, m := range patients {
			checkPendingCall(t, m)
		}
		awaitLiveShards(t, impatients...)
		c.Masters[0].Kill(t)
		awaitLiveShards(t, impatients...)
		// A process that starts during the outage can use the other shards too.
		awaitLiveShards(t, openDefault(t, parse(t, c.URI())))
	})
}

// checkLiveShards uses the last two shards while a call for the first is pending, and after it has failed.
func checkLiveShards(t *testing.T, m *redlock.Manager) error {
	ctx := t.Context()
	dead := make(chan error, 1)
	go func() { dead <- cycle(ctx, m, shardTags[0]+rand.Text()) }()
	for pending := true; pending; {
		select {
		case err := <-dead:
			if !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("dead shard: error = %v, want ErrNoQuorum", err)
			}
			pending = false
		case <-time.After(20 * time.Millisecond):
		}
		for _, tag := range shardTags[1:] {
			if err := cycle(ctx, m, tag+rand.Text()); err != nil {
				return fmt.Errorf("live shard: %w", err)
			}
		}
	}
	return nil
}

// With Replicas, a lock survives the failover of its shard, and so does the order of fencing tokens.
func TestCluster_Failover(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.Flavors(), func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{})
		c.AwaitRestartable(t, c.Masters[0])
		avoidShardsBug(t, c)
		key := c.Key(t, c.Masters[0], t.Name())
		node := parse(t, c.Masters[0].URI()) // the only seed is the master that fails
		node.Replicas = 1
		holder := openDefault(t, node)
		lock := acquireRetrying(t, holder, key, redlock.WithFence())
		rival := open(t, borrow(t, clusterClient(c)))
		requirelock.Taken(t, rival, key)

		c.Masters[0].Kill(t)
		restore := c.DetectFailures(t)
		c.AwaitMaster(t, key, c.Replicas[0])
		restore()
		for _, m := range []*redlock.Manager{holder, rival} {
			require.Eventually(t, func() error {
				_, err := m.Inspect(t.Context(), key)
				return err
			})
		}
		requirelock.Taken(t, rival, key)
		result := startWaiter(t, rival, key)

		// An extension needs a replica again.
		c.Masters[0].Restart(t)
		require.Eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
		require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
		require.NoError(t, retryNoQuorum(t, lock.Unlock))
		require.NoError(t, require.Receive(t, "the waiter", result))
		if next := acquire(t, rival, key, redlock.WithFence()); next.Fence() <= lock.Fence() {
			t.Errorf("fencing token %d follows %d", next.Fence(), lock.Fence())
		}
	})
}

// avoidShardsBug denies CLUSTER SHARDS on the series 7.2 and 7.4, as docs/compatibility.md advises. After a failover,
// their early versions omit the shard's slots, which a user's cluster client then cannot route.
func avoidShardsBug(t *testing.T, c *servers.Cluster) {
	t.Helper()
	for _, s := range c.Servers {
		if version := s.Version(t.Context()); strings.Contains(version, " 7.2.") || strings.Contains(version, " 7.4.") {
			require.NoError(t, s.Client.ACLSetUser(t.Context(), "default", "-cluster|shards").Err())
		}
	}
}

// A process can start beside a shard that the cluster has marked as failed, and its calls for that
// shard do not hold up the others.
func TestCluster_FailedShard(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Default, servers.ClusterOptions{
		NoReplicas: true,

		Member: servers.Options{Config: []string{"cluster-require-full-coverage no"}},
	})
	c.Masters[0].Pause(t)
	restore := c.DetectFailures(t)
	for _, master := range c.Masters[1:] {
		require.Eventually(t, func() error {
			if !strings.Contains(master.Client.ClusterNodes(t.Context()).Val(), ",fail ") {
				return errors.New("the master is not marked as failed")
			}
			return nil
		})
	}
	restore()
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()[1:]})
	for _, node := range []redlock.Node{parse(t, c.URI()), borrow(t, client)} {
		m := openDefault(t, node)
		for range 5 {
			awaitLiveShards(t, m)
		}
		require.ErrorContains(t, cycle(t.Context(), m, shardTags[0]), "no working master")
		_, err := m.ForceUnlockAll(t.Context(), "job")
		require.ErrorIs(t, err, redlock.ErrNoQuorum) // it has missed that master's keys
	}
}

// checkPendingCall uses the last two shards while a call for the first, which is frozen, is pending.
func checkPendingCall(t *testing.T, m *redlock.Manager) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	pending := async(func() error { return cycle(ctx, m, shardTags[0]+rand.Text()) })
	for range 5 {
		time.Sleep(10 * time.Millisecond)
		for _, tag := range shardTags[1:] {
			require.NoError(t, callWithDeadline(t, func() error { return cycle(ctx, m, tag+rand.Text()) }))
		}
	}
	cancel()
	require.ErrorIs(t, require.Receive(t, "the call for the frozen shard", pending), context.Canceled)
}

// awaitLiveShards requires that checkLiveShards passes for all managers, whose timeouts a slow
// machine can exceed.
func awaitLiveShards(t *testing.T, managers ...*redlock.Manager) {
	t.Helper()
	require.Eventually(t, func() error {
		var checks errgroup.Group
		for _, m := range managers {
			checks.Go(func() error { return checkLiveShards(t, m) })
		}
		return checks.Wait()
	})
}

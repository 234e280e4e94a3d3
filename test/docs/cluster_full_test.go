//go:build full

package docs_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// With the configuration of examples/deploy/cluster, a running job survives the crash of its master,
// and that shard grants new locks. With one replica for each shard, it neither renews nor grants one.
//
// Only one replica may stand for election, and the crash comes when it has the lock, so that neither a split vote nor
// a stale replica fails the test by chance. It runs alone, because the manager has its default timeouts.
func TestCluster_Advice(t *testing.T) {
	t.Run("two replicas", func(t *testing.T) {
		t.Parallel()
		c := startAdvisedCluster(t, servers.ClusterOptions{TwoReplicas: true})
		require.NoError(t, c.runThroughCrash(func(ctx context.Context, running *redlock.Lock) {
			_, err := c.other.Lock(ctx, c.sameShard, redlock.WithWait(require.Deadline))
			require.NoError(t, err)
			require.Eventually(t, func() error { return running.Extend(ctx, 0) })
			requirelock.Taken(t, c.other, running.Resource())
			require.NoError(t, ctx.Err())
		}))
	})
	t.Run("one replica", func(t *testing.T) {
		t.Parallel()
		c := startAdvisedCluster(t, servers.ClusterOptions{})
		_ = c.runThroughCrash(func(ctx context.Context, running *redlock.Lock) {
			requireUnacknowledged(t, func() error { return running.Extend(ctx, 0) })
			requireUnacknowledged(t, func() error {
				_, err := c.other.TryLock(ctx, c.sameShard)
				return err
			})
		})
	})
}

// requireUnacknowledged repeats a call until it has reached the new master. It must never succeed.
func requireUnacknowledged(t *testing.T, call func() error) {
	t.Helper()
	require.Eventually(t, func() error {
		err := call()
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		if !strings.Contains(err.Error(), "the replicas did not acknowledge") {
			return err
		}
		return nil
	})
}

// defaultNodeTimeout is the default of cluster-node-timeout. A failover then outlasts the default TTL.
const defaultNodeTimeout = 15 * time.Second

// An advisedCluster has the documented server settings, and two processes with the documented configuration.
type advisedCluster struct {
	*servers.Cluster
	t              *testing.T
	runner, other  *redlock.Manager
	job, sameShard string // resources on the first shard
}

func startAdvisedCluster(t *testing.T, options servers.ClusterOptions) *advisedCluster {
	t.Helper()
	options.Member.Config = advisedSettings(t, "cluster")
	c := &advisedCluster{Cluster: servers.StartCluster(t, servers.Default, options), t: t}
	c.SetNodeTimeout(t, defaultNodeTimeout)
	for _, second := range c.Replicas[len(c.Masters):] {
		require.NoError(t, second.Client.ConfigSet(t.Context(), "cluster-replica-no-failover", "yes").Err())
	}
	c.job = c.Key(t, c.Masters[0], "job")
	c.sameShard = c.Key(t, c.Masters[0], "other")
	c.runner = c.newManager()
	c.other = c.newManager()
	return c
}

func (c *advisedCluster) newManager() *redlock.Manager {
	cfg := decodeConfig(c.t, readFile(c.t, deployDir+"cluster/redlock.yaml"))
	cfg.Nodes[0] = redlock.Node{Cluster: c.Addrs(), Replicas: cfg.Nodes[0].Replicas}
	cfg.KeyPrefix = "" // the test has chosen the keys
	m, err := redlock.New(cfg)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

// runThroughCrash runs a nightly job, kills its master, and calls afterFailover from it. It returns the job's error.
func (c *advisedCluster) runThroughCrash(afterFailover func(context.Context, *redlock.Lock)) error {
	t, successor := c.t, c.Replicas[0]
	nightly := recipes.Job{Manager: c.runner, Name: c.job, Period: 24 * time.Hour}
	ran, err := nightly.Run(t.Context(), func(ctx context.Context, lock *redlock.Lock) error {
		require.Eventually(t, func() error { // replicas=1 may have counted the other replica
			if keys := successor.Client.Keys(t.Context(), c.job).Val(); len(keys) == 0 {
				return fmt.Errorf("%s lacks the lock", successor.Addr)
			}
			return nil
		})
		c.Masters[0].Kill(t)
		require.Eventually(t, func() error { // one wait for the whole failover would be too short
			if nodes := successor.Client.ClusterNodes(t.Context()).Val(); !strings.Contains(nodes, "master,fail") {
				return fmt.Errorf("the master is not suspected:\n%s", nodes)
			}
			return nil
		})
		c.AwaitMaster(t, c.job, successor)
		afterFailover(ctx, lock)
		return nil
	})
	require.Equal(t, "ran", ran, true)
	return err
}

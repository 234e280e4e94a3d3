package nodes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A master that is frozen or killed does not hold up calls for the other shards.
func TestCluster_DeadMaster(t *testing.T) {
	onRedisAndValkey(t, func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{NoReplicas: true, NodeTimeout: time.Hour})
		// This client never gives up, so a call queued behind the dead shard would fail.
		patient := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ReadTimeout: time.Hour})
		managers := []*redlock.Manager{
			open(t, parse(t, c.URI())),
			open(t, parse(t, c.Masters[0].URI())),
			open(t, borrow(t, patient)),
			open(t, redlock.Client(interfaceClient{patient})),
		}
		for _, m := range managers {
			for _, tag := range shardTags {
				must(t, cycle(t.Context(), m, tag))
			}
		}
		for _, fault := range []func(testing.TB){c.Masters[0].Pause, c.Masters[0].Kill} {
			fault(t)
			var checks sync.WaitGroup
			for i, m := range managers {
				checks.Go(func() {
					if err := checkLiveShards(t.Context(), m); err != nil {
						t.Errorf("manager %d: %v", i, err)
					}
				})
			}
			checks.Wait()
		}
		// A process that starts during the outage can use the other shards too.
		must(t, checkLiveShards(t.Context(), open(t, parse(t, c.URI()))))
	})
}

// checkLiveShards uses the last two shards while a call for the first is pending, and after it has failed.
func checkLiveShards(ctx context.Context, m *redlock.Manager) error {
	dead := make(chan error, 1)
	go func() { dead <- cycle(ctx, m, shardTags[0]+rand.Text()) }()
	for pending := true; pending; {
		select {
		case err := <-dead:
			if !errors.Is(err, redlock.ErrNoQuorum) {
				return fmt.Errorf("dead shard: error = %v, want ErrNoQuorum", err)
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
	onRedisAndValkey(t, func(t *testing.T, kind servers.Kind) {
		c := servers.StartCluster(t, kind, servers.ClusterOptions{NodeTimeout: 3 * time.Second})
		c.AwaitRestartable(t, c.Masters[0])
		key := c.Key(t, c.Masters[0], t.Name())
		node := parse(t, c.Masters[0].URI()) // the only seed is the master that fails
		node.Replicas = 1
		holder := open(t, node)
		lock := acquire(t, holder, key, redlock.WithFence())
		rival := open(t, borrow(t, clusterClient(c)))
		wantTaken(t, rival, key)

		c.Masters[0].Kill(t)
		c.AwaitMaster(t, key, c.Replicas[0])
		for _, m := range []*redlock.Manager{holder, rival} {
			eventually(t, func() error {
				_, err := m.Inspect(t.Context(), key)
				return err
			})
		}
		wantTaken(t, rival, key)
		result := startWaiter(t, rival, key)

		// An extension needs a replica again.
		c.Masters[0].Restart(t)
		eventually(t, func() error { return lock.Extend(t.Context(), longTTL) })
		must(t, lock.Unlock(t.Context()))
		must(t, receive(t, result, "the waiter"))
		if next := acquire(t, rival, key, redlock.WithFence()); next.Fence() <= lock.Fence() {
			t.Errorf("fencing token %d follows %d", next.Fence(), lock.Fence())
		}
	})
}

// A lock can be extended after the failover of a frozen master, which accepts connections and never replies.
func TestCluster_FrozenMaster(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Redis80, servers.ClusterOptions{NodeTimeout: 2 * time.Second})
	var locks []*redlock.Lock
	nodes := []redlock.Node{parse(t, c.Masters[0].URI())}
	for range 12 { // each loads its slot map from a random member, and would wait forever for the frozen one
		nodes = append(nodes, borrow(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ReadTimeout: -1})))
	}
	for i, node := range nodes {
		locks = append(locks, acquire(t, open(t, node), fmt.Sprint(shardTags[0], i)))
	}
	eventually(t, func() error {
		if c.Replicas[0].Client.DBSize(t.Context()).Val() != int64(len(locks)) {
			return errors.New("the replica lacks the locks")
		}
		return nil
	})
	c.Masters[0].Pause(t)
	for _, lock := range locks {
		eventually(t, func() error { return lock.Extend(t.Context(), 0) })
	}
}

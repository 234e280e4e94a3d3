package integration

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Locks, waiters and fencing tokens follow a slot that migrates.
func TestCluster_Resharding(t *testing.T) {
	t.Parallel()
	onOneCluster(t, []clusterCase{
		{"OpenMigration", testOpenMigration},
		{"MigratedWaiter", testMigratedWaiter},
		{"MigratedReplicas", testMigratedReplicas},
		{"HookedRedirect", testHookedRedirect},
		{"LostRedirect", testLostRedirect},
		{"UnderLoad", testReshardingUnderLoad},
	})
}

// A lock stays exclusive and usable at every stage of the migration of its slot.
func testOpenMigration(t *testing.T, c *servers.Cluster) {
	m := open(t, parse(t, c.URI()))
	rival := open(t, borrow(t, clusterClient(c)))
	key := "{" + t.Name() + "}"
	lock := acquire(t, m, key, redlock.WithFence())
	check := func() {
		t.Helper()
		require.NoError(t, cycle(t.Context(), rival, key+"neighbor")) // redirected with ASK, which must not be cached
		requirelock.Taken(t, rival, key)
		requirelock.Locked(t, rival, key, true)
		until := lock.Until()
		require.NoError(t, lock.Extend(t.Context(), longTTL))
		require.Equal(t, "extended", lock.Until().After(until), true)
	}
	migration := c.Migrate(t, key)
	check()
	migration.MoveKeys(t)
	check()
	migration.Finish(t)
	check()
	require.NoError(t, lock.Unlock(t.Context()))
	if next := acquire(t, rival, key, redlock.WithFence()); next.Fence() <= lock.Fence() {
		t.Errorf("fencing token %d follows %d", next.Fence(), lock.Fence())
	}
}

// A waiter, whose subscription the server drops when the slot moves, subscribes on the new master.
func testMigratedWaiter(t *testing.T, c *servers.Cluster) {
	lock := acquire(t, open(t, parse(t, c.URI())), t.Name())
	result := startWaiter(t, open(t, parse(t, c.URI())), t.Name())
	c.Migrate(t, t.Name()).Finish(t)
	master := c.Master(t, t.Name())
	require.Eventually(t, func() error {
		channels, err := master.Client.PubSubShardChannels(t.Context(), "*").Result()
		if len(channels) == 0 {
			return errors.Join(err, errors.New("no subscription on the new master"))
		}
		return nil
	})
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, require.Receive(t, "the waiter", result))
}

// After a redirect, the replicas that count are those of the master that executed the write.
func testMigratedReplicas(t *testing.T, c *servers.Cluster) {
	node := parse(t, c.URI())
	node.Replicas = 1
	m := open(t, node)
	impatient := openDefault(t, node)
	tag := "{" + c.Key(t, c.Masters[0], t.Name()) + "}"
	require.NoError(t, cycle(t.Context(), m, tag))
	require.Eventually(t, func() error { return cycle(t.Context(), impatient, tag+"warm") })
	migration := c.Migrate(t, tag)
	require.NoError(t, cycle(t.Context(), m, tag))

	c.Replicas[1].Pause(t)
	defer c.Replicas[1].Continue(t)
	ttl := redlock.WithTTL(time.Second)
	require.ErrorIs(t, cycle(t.Context(), impatient, tag+"ask", ttl), redlock.ErrNoQuorum)
	c.Replicas[1].Continue(t) // Valkey replicates CLUSTER SETSLOT synchronously
	migration.Finish(t)
	c.Replicas[1].Pause(t)
	require.ErrorIs(t, cycle(t.Context(), impatient, tag+"moved", ttl), redlock.ErrNoQuorum)
}

// An acquire whose reply is lost after a redirect is not mistaken for one that was only redirected.
func testLostRedirect(t *testing.T, c *servers.Cluster) {
	key := c.Key(t, c.Masters[0], t.Name())
	target := proxy.Start(t, c.Masters[1].Addr)
	node := parse(t, c.URI())
	node.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == c.Masters[1].Addr {
			addr = target.Addr
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	migration := c.Migrate(t, key)
	defer migration.Finish(t)
	checkLostReply(t, openDefault(t, node), target, key)
}

// Resharding under contention causes no overlap, failed call, lost lock or leftover key, and
// fencing tokens keep increasing.
func testReshardingUnderLoad(t *testing.T, c *servers.Cluster) {
	tag := "{" + t.Name() + "}"
	noRejections := redlock.WithHooks(redlock.Hooks{
		NodeRejected: func(e redlock.NodeEvent) { t.Errorf("%s is reported for a rejection: %v", e.Node, e.Err) },
	})
	var managers []*redlock.Manager
	for _, node := range []redlock.Node{
		parse(t, c.URI()),
		parse(t, c.Masters[0].URI()),
		borrow(t, clusterClient(c)),
		borrow(t, interfaceClient{clusterClient(c)}),
	} {
		managers = append(managers, openConfig(t, patient(redlock.Config{Nodes: []redlock.Node{node}}), noRejections))
	}
	held := acquire(t, managers[0], tag+"held", redlock.WithAutoRenew())
	var plain, fenced criticalSection
	var stopped atomic.Bool
	var workers sync.WaitGroup
	stop := func() {
		stopped.Store(true)
		workers.Wait()
	}
	defer stop()
	contend := func(m *redlock.Manager, resource string, section *criticalSection, opts ...redlock.LockOption) {
		for !stopped.Load() {
			ctx, cancel := context.WithTimeout(t.Context(), require.Deadline)
			err := m.Do(ctx, resource, section.run, opts...)
			cancel()
			if err != nil {
				t.Errorf("%s: %v", resource, err)
				return
			}
		}
	}
	for _, m := range managers {
		workers.Go(func() { contend(m, tag+"plain", &plain) })
		workers.Go(func() { contend(m, tag+"fenced", &fenced, redlock.WithFence()) })
	}

	for range 9 {
		migration := c.Migrate(t, tag)
		plain.awaitProgress(t)
		migration.MoveKeys(t)
		require.NoError(t, held.Extend(t.Context(), longTTL))
		migration.Finish(t)
		plain.awaitProgress(t)
		fenced.awaitProgress(t)
	}
	stop()
	t.Logf("%d plain and %d fenced locks", plain.entries.Load(), fenced.entries.Load())

	require.NoError(t, held.Unlock(t.Context()))
	for _, m := range managers {
		closeManager(t, m)
	}
	for _, master := range c.Masters {
		keys, err := master.Client.Keys(t.Context(), tag+"*").Result()
		if len(keys) != 0 || err != nil {
			t.Errorf("keys left on %s: %q, %v", master.Addr, keys, err)
		}
	}
}

func (s *criticalSection) awaitProgress(t *testing.T) {
	t.Helper()
	want := s.entries.Load() + 3
	require.Eventually(t, func() error {
		if s.entries.Load() < want {
			return errors.New("nobody acquires the lock")
		}
		return nil
	})
}

// A loggingHook reads the arguments of each pipeline after it has run.
type loggingHook struct{}

func (loggingHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (loggingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (loggingHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			_ = cmd.Args()
		}
		return err
	}
}

// A hook that reads the commands does not keep redirects from being followed.
func testHookedRedirect(t *testing.T, c *servers.Cluster) {
	client := clusterClient(c)
	client.OnNewNode(func(member *redis.Client) { member.AddHook(loggingHook{}) })
	node := borrow(t, client)
	node.Replicas = 1
	m := open(t, node)
	require.NoError(t, cycle(t.Context(), m, t.Name()))
	defer c.Migrate(t, t.Name()).Finish(t)
	require.NoError(t, cycle(t.Context(), m, t.Name()))
}

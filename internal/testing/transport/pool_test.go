package transport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// fillPool leaves n idle connections in the client's pipeline pool.
func fillPool(r *rig.Rig, c *redis.Client, n int) {
	r.SetRoundTrip(2 * time.Millisecond)
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() { p := c.Pipeline(); p.Ping(context.Background()); p.Exec(context.Background()) })
	}
	wg.Wait()
}

// pools are ways in which applications configure the pool of their client.
var pools = map[string]redis.Options{
	"default":     {},
	"small":       {PoolSize: 10},
	"shared":      {PoolSize: 10, PipelinePoolSize: -1},
	"tiny":        {PoolSize: 3, PipelinePoolSize: -1},
	"large":       {PoolSize: 60, PipelinePoolSize: -1},
	"fifo":        {PoolSize: 60, PipelinePoolSize: -1, PoolFIFO: true},
	"min idle":    {PoolSize: 60, MinIdleConns: 50},
	"shared idle": {PoolSize: 60, MinIdleConns: 50, PipelinePoolSize: -1},
	"no timeout":  {PoolSize: 10, ReadTimeout: -1},
}

// An application has a client for the first node, and a manager on that client.
type application struct {
	*redlock.Manager
	client *redis.Client
	dials  atomic.Int64
}

func newApplication(r *rig.Rig, options redis.Options) *application {
	a := new(application)
	options.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		a.dials.Add(1)
		return r.Net.DialContext(ctx, network, address)
	}
	a.client = r.NewClient(options)
	a.Manager = r.NewManager(rig.OnClient(a.client))
	r.SetRoundTrip(rig.RTT)
	r.MustUnlock(r.MustLock(a.Manager, "warm"))
	return a
}

// fillPools leaves the client with as many idle connections as a busy application does.
func (a *application) fillPools(ctx context.Context) {
	var callers sync.WaitGroup
	for range min(a.client.Options().PoolSize, 50) {
		callers.Go(func() {
			_, _ = a.client.Pipelined(ctx, func(p redis.Pipeliner) error { return p.Ping(ctx).Err() })
			a.client.Ping(ctx)
		})
	}
	callers.Wait()
}

// inUse returns the number of connections that are not idle.
func (a *application) inUse() int {
	stats := a.client.PoolStats()
	n := int(stats.TotalConns) - int(stats.IdleConns)
	if stats.PipelineStats != nil {
		n += int(stats.PipelineStats.TotalConns) - int(stats.PipelineStats.IdleConns)
	}
	return n
}

// work has n callers acquire and release locks until stop is called.
func (a *application) work(ctx context.Context, n int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() {
			for faketime.Sleep(time.Duration(i) * time.Millisecond); ctx.Err() == nil; faketime.Sleep(50 * time.Millisecond) {
				_ = a.Do(ctx, fmt.Sprint("job", i), rig.NoWork)
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// requireLockSoon checks that the manager acquires a lock within 2s.
func requireLockSoon(r *rig.Rig, m *redlock.Manager) {
	r.T.Helper()
	requireLockWithin(r, m, 2*time.Second)
}

func requireLockWithin(r *rig.Rig, m *redlock.Manager, limit time.Duration) {
	r.T.Helper()
	lock, err := m.Lock(rig.WithTimeout(r.T, limit), "recovered", redlock.WithWait(time.Minute))
	require.NoError(r.T, err)
	r.MustUnlock(lock)
}

// While its server stays demoted, a manager opens few connections. It follows the address when that moves.
func TestPool_Demoted(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 2, redlock.Config{}, pools, func(t *testing.T, r *rig.Rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		r.Nodes[0].Demote()
		before := a.dials.Load()
		_, err := a.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		faketime.Advance(5 * time.Second)
		require.Between(t, "new connections in 5s", a.dials.Load()-before, 0, 20)
		r.Net.Redirect(rig.NodeAddress(0), r.Nodes[1])
		requireLockWithin(r, a.Manager, 2*time.Second+rig.FailoverGrace)
	})
}

// After a failover, the pool has a good connection on top of those that the old master has closed. Over TLS,
// go-redis does not notice that they are closed. Concurrent calls reach them, and must succeed all the same.
func TestPool_ClosedBelowGood(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 2, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		a := newApplication(r, redis.Options{PoolSize: 20, PipelinePoolSize: -1})
		fillPool(r, a.client, 10)
		r.Net.Redirect(rig.NodeAddress(0), r.Nodes[1])
		fillPool(r, a.client, 11)
		r.Nodes[0].KillClients()

		var callers errgroup.Group
		for i := range 50 {
			faketime.Sleep(rig.RTT / 4)
			callers.Go(func() error { return a.Do(t.Context(), fmt.Sprint("job", i), rig.NoWork, redlock.WithAttempts(1)) })
		}
		require.NoError(t, callers.Wait())
	})
}

// A bulkhead is a Limiter that allows some commands at a time. One that fails takes a millisecond.
type bulkhead struct{ free atomic.Int64 }

func (b *bulkhead) Allow() error {
	if b.free.Add(-1) < 0 {
		b.free.Add(1)
		return errors.New("too many commands")
	}
	return nil
}

func (b *bulkhead) ReportResult(err error) {
	if err != nil {
		faketime.Sleep(time.Millisecond)
	}
	b.free.Add(1)
}

// Closed connections are discarded before the next call, even if a Limiter allows only one command at a time.
func TestPool_ClosedBehindLimiter(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		limiter := new(bulkhead)
		limiter.free.Store(100)
		a := newApplication(r, redis.Options{PoolSize: 40, PipelinePoolSize: -1, Limiter: limiter})
		fillPool(r, a.client, 30)
		limiter.free.Store(1)
		r.Nodes[0].KillClients()
		start := time.Now()
		require.NoError(t, a.Do(t.Context(), "a", rig.NoWork, redlock.WithAttempts(1)))
		require.Between(t, "elapsed time", time.Since(start), 0, 100*time.Millisecond)
	})
}

// A manager uses four connections of a large pool, however many calls it has.
func TestPool_Budget(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		a := newApplication(r, pools["large"])
		r.SetRoundTrip(20 * time.Millisecond)
		stop := a.work(t.Context(), 100)
		defer stop()
		most := 0
		for range 200 {
			faketime.Advance(time.Millisecond)
			most = max(most, a.inUse())
		}
		require.Equal(t, "the most connections in use", most, 4)
	})
}

// While writes are paused, a manager blocks at most five connections and never the application's last
// one. Afterwards it recovers, and falls silent.
func TestPool_PausedWrites(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, pools, func(t *testing.T, r *rig.Rig, options redis.Options) {
		a := newApplication(r, options)
		unpause := r.Nodes[0].PauseWrites()
		stop := a.work(t.Context(), 100)
		for range 80 {
			faketime.Advance(100 * time.Millisecond)
			if n := a.inUse(); n > 5 {
				t.Fatalf("%d connections are in use, want at most 5", n)
			}
			start := time.Now()
			require.ErrorIs(t, a.client.Get(t.Context(), "x").Err(), redis.Nil)
			require.Between(t, "elapsed time", time.Since(start), 0, 5*rig.RTT)
		}
		stop()
		unpause()
		requireLockSoon(r, a.Manager)

		faketime.Advance(time.Second)
		before := r.CommandCount()
		faketime.Advance(5 * time.Second)
		require.Between(t, "commands of an idle manager in 5s", r.CommandCount()-before, 0, 5*50)
		require.Equal(t, "remaining keys", len(r.Nodes[0].Keys()), 0)
	})
}

// A frozen server costs the application none of its idle connections beyond the budget.
func TestPool_Frozen(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, pools, func(t *testing.T, r *rig.Rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		r.Nodes[0].Pause()
		stop := a.work(t.Context(), 20)
		for range 100 {
			faketime.Advance(100 * time.Millisecond)
			if n := a.inUse(); n > 5 {
				t.Fatalf("%d connections are in use, want at most 5", n)
			}
		}
		stop()
		r.Nodes[0].Resume()
		requireLockSoon(r, a.Manager)
	})
}

// After a NAT has dropped all connections, one stall is enough to replace them.
func TestPool_DroppedConnections(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, pools, func(t *testing.T, r *rig.Rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		rig.Each(r.Nodes, (*fakeredis.Node).DropConnections)
		requireLockSoon(r, a.Manager)
		start := time.Now()
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() {
				faketime.Sleep(time.Duration(i) * rig.RTT / 8)
				if err := a.Do(t.Context(), fmt.Sprint("job", i), rig.NoWork); err != nil {
					t.Errorf("Do = %v, want nil", err)
				}
			})
		}
		callers.Wait()
		require.Between(t, "elapsed time", time.Since(start), 0, 20*rig.RTT)
		r.Nodes[0].KillClients()
	})
}

// While the application uses all connections, a call waits for one. It does not take the node down.
func TestPool_Busy(t *testing.T) {
	faketime.WaitsForPool(t)
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]redis.Options{
		"PoolSize":       {PoolSize: 4, PipelinePoolSize: -1},
		"MaxActiveConns": {PoolSize: 10, MaxActiveConns: 4, PipelinePoolSize: -1},
	}, func(t *testing.T, r *rig.Rig, options redis.Options) {
		a := newApplication(r, options)
		lock := r.MustLock(a.Manager, "a", rig.JobToken)
		r.Nodes[0].OnCommand(rig.When("STRLEN", fakeredis.Action{Delay: 1500 * time.Millisecond}))
		var reads sync.WaitGroup
		defer reads.Wait()
		for range 4 {
			reads.Go(func() { a.client.StrLen(t.Context(), "x") })
		}
		free := time.Now().Add(1500 * time.Millisecond)
		faketime.Advance(50 * time.Millisecond)
		r.MustUnlock(lock)
		require.Between(t, "the time since the pool has had room", time.Since(free), 0, 10*time.Millisecond)
		r.RequireKeys("a", 0)
	})
}

// A busyClient is a client whose pools the application can fill.
type busyClient struct {
	redis.UniversalClient
	manager *redlock.Manager
	server  *fakeredis.Node // that has the keys with rig.SlotTag
}

// onBusyClients runs f in a bubble for each kind of client that reads the arguments of a command before it
// has a connection.
func onBusyClients(t *testing.T, f func(t *testing.T, c busyClient)) {
	const poolSize = 5
	traced := func(t *testing.T, options redis.Options) busyClient {
		r := rig.New(t, 1, redlock.Config{})
		options.PoolSize = poolSize
		client := r.NewClient(options)
		client.AddHook(rig.BeforeEach(func(cmd redis.Cmder) { cmd.Args() })) // as redisotel does
		return busyClient{client, r.NewManager(rig.OnClient(client)), r.Nodes[0]}
	}
	cluster := func(t *testing.T, replicas int) busyClient {
		c := rig.NewCluster(t, rig.ClusterKind{Replicas: replicas})
		client := c.NewClient(redis.ClusterOptions{PoolSize: poolSize, Dialer: c.Net.DialContext})
		return busyClient{client, c.NewManagerOn(redlock.Client(client)), c.Home.Master()}
	}
	for name, start := range map[string]func(*testing.T) busyClient{
		"traced":           func(t *testing.T) busyClient { return traced(t, redis.Options{}) },
		"traced-shared":    func(t *testing.T) busyClient { return traced(t, redis.Options{PipelinePoolSize: -1}) },
		"cluster":          func(t *testing.T) busyClient { return cluster(t, 0) },
		"cluster-replicas": func(t *testing.T) busyClient { return cluster(t, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			faketime.WaitsForPool(t)
			synctest.Test(t, func(t *testing.T) { f(t, start(t)) })
		})
	}
}

// slowCommands makes each pipeline of a bulk load take d.
func slowCommands(d time.Duration) func(fakeredis.Command) fakeredis.Action {
	return rig.When("STRLEN", fakeredis.Action{Delay: d})
}

// startBulkLoad fills the pools with pipelines until the test ends. A call then waits for about 13 of them.
func (c busyClient) startBulkLoad(t *testing.T) {
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	for range 75 {
		workers.Go(func() {
			for ctx := t.Context(); ctx.Err() == nil; {
				_, _ = c.Pipelined(ctx, func(p redis.Pipeliner) error { return p.StrLen(ctx, rig.SlotTag).Err() })
			}
		})
	}
}

// A renewed lock survives while the application keeps the pools so busy that each renewal waits for seconds.
func TestPool_BulkLoad(t *testing.T) {
	onBusyClients(t, func(t *testing.T, c busyClient) {
		lock, err := c.manager.TryLock(t.Context(), rig.SlotTag+"a", redlock.WithAutoRenew())
		require.NoError(t, err)
		c.server.OnCommand(slowCommands(200 * time.Millisecond))
		c.startBulkLoad(t)
		faketime.Advance(30 * time.Second)
		require.NoError(t, lock.Err())

		start := time.Now()
		_, err = c.Pipelined(t.Context(), func(p redis.Pipeliner) error { return p.Exists(t.Context(), rig.SlotTag).Err() })
		require.NoError(t, err)
		require.Between(t, "the wait for a connection", time.Since(start), 2*time.Second, 3500*time.Millisecond)
	})
}

// A server that freezes during a bulk load is noticed within the usual time.
func TestPool_FrozenDuringBulkLoad(t *testing.T) {
	onBusyClients(t, func(t *testing.T, c busyClient) {
		lock, err := c.manager.TryLock(t.Context(), rig.SlotTag+"a")
		require.NoError(t, err)
		c.server.OnCommand(slowCommands(200 * time.Millisecond))
		c.startBulkLoad(t)
		faketime.Advance(time.Second)
		c.server.Pause()
		defer c.server.Resume()
		faketime.Advance(300 * time.Millisecond)
		start := time.Now()
		require.ErrorContains(t, lock.Extend(t.Context(), 0), "no reply for 1s")
		const silence, reconnect = 1250 * time.Millisecond, 2 * time.Second
		require.Between(t, "elapsed time", time.Since(start), 0, silence+reconnect)
	})
}

// During a bulk load, a renewal that gets a dead connection is retried before the client's own timeout.
func TestPool_DeadConnectionDuringBulkLoad(t *testing.T) {
	onBusyClients(t, func(t *testing.T, c busyClient) {
		lock, err := c.manager.TryLock(t.Context(), rig.SlotTag+"a", redlock.WithTTL(5*time.Second), redlock.WithAutoRenew())
		require.NoError(t, err)
		var dropped atomic.Bool
		c.server.OnCommand(func(cmd fakeredis.Command) fakeredis.Action {
			action := slowCommands(10 * time.Millisecond)(cmd)
			action.Drop = cmd.Name == "EVALSHA" && !dropped.Swap(true)
			return action
		})
		c.startBulkLoad(t)
		faketime.Advance(10 * time.Second)
		require.Equal(t, "a renewal was dropped", dropped.Load(), true)
		require.NoError(t, lock.Err())
	})
}

// Calls and renewed locks survive the silent loss of all pooled connections.
func TestPool_AllDead(t *testing.T) {
	t.Parallel()
	for _, idle := range []int{1, 2, 4, 10} {
		for _, what := range []string{"do", "hold"} {
			t.Run(fmt.Sprint(what, idle), func(t *testing.T) {
				rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
					fillPool(r, rig.UseClient(r, redis.Options{}), idle)
					l := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
					rig.Each(r.Nodes, (*fakeredis.Node).DropConnections)
					if what == "do" {
						require.NoError(t, r.Do(t.Context(), "b", rig.NoWork))
						return
					}
					faketime.Sleep(20 * time.Second)
					require.NoError(t, l.Err())
				})
			})
		}
	}
}

// The first call after a restart succeeds, however many broken connections the pool has.
func TestPool_AfterRestart(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(_ *testing.T, r *rig.Rig) {
		fillPool(r, rig.UseClient(r, redis.Options{}), 10)
		r.Connect()
		r.Nodes[0].Start()
		faketime.Advance(time.Second)
		r.MustUnlock(r.MustLock(r.Manager, "a"))
		r.RequireKeys("a", 0)
	})
}

// A call with a long NodeTimeout, which is not retried, outlasts a short restart as the client's own commands do.
func TestPool_ShortRestart(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		cfg := rig.OnClient(r.NewClient(redis.Options{}))
		cfg.NodeTimeout = 3 * time.Second
		m := r.NewManager(cfg)
		lock := r.MustLock(m, "a")
		r.Nodes[0].Kill()
		time.AfterFunc(1500*time.Millisecond, r.Nodes[0].Start)
		_, _ = m.IsLocked(t.Context(), "a") // finds the connection closed
		r.MustUnlock(lock)
	})
}

// A manager has the client discard its connections to a writable replica, once the address leads to a master.
func TestPool_WritableReplica(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 2, redlock.Config{}, pools, func(t *testing.T, r *rig.Rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		r.Nodes[0].SetRole("slave")
		r.Net.Redirect(rig.NodeAddress(0), r.Nodes[1])
		faketime.Advance(6 * time.Second) // the next command checks the role
		requireLockWithin(r, a.Manager, 2*time.Second+rig.FailoverGrace)
		r.MustLock(a.Manager, "a")
		require.Equal(t, "EXISTS a on the new master", r.Nodes[1].Exists("a"), true)
	})
}

// A backlog that exceeds one pipeline is sent on several connections at once.
func TestPool_Backlog(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		require.NoError(t, errors.Join(tryLockMany(r, 2000)...)) // they all wait for the first connection
		conns := make(map[int]bool)
		for _, c := range r.Nodes[0].Commands() {
			if c.Name == "EVALSHA" {
				conns[c.Conn] = true
			}
		}
		rig.RequireAtLeast(t, "connections with acquires", len(conns), 2)
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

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

func newApplication(r *rig, options redis.Options) *application {
	a := new(application)
	options.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		a.dials.Add(1)
		return r.net.DialContext(ctx, network, address)
	}
	a.client = r.newClient(options)
	a.Manager = r.newManager(onClient(a.client))
	r.setRoundTrip(rtt)
	r.mustUnlock(r.mustLock(a.Manager, "warm"))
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
			for sleep(time.Duration(i) * time.Millisecond); ctx.Err() == nil; sleep(50 * time.Millisecond) {
				_ = a.Do(ctx, fmt.Sprint("job", i), noWork)
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// requireRecovery checks that the manager acquires a lock within 2s.
func requireRecovery(r *rig, m *redlock.Manager) {
	r.t.Helper()
	lock, err := m.Lock(withTimeout(r.t, 2*time.Second), "recovered", redlock.WithWait(time.Minute))
	require.NoError(r.t, err)
	r.mustUnlock(lock)
}

// While its server stays demoted, a manager opens few connections. It follows the address when that moves.
func TestRecovery_Demoted(t *testing.T) {
	forEachCase(t, 2, redlock.Config{}, pools, func(t *testing.T, r *rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		r.nodes[0].Demote()
		before := a.dials.Load()
		_, err := a.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		advance(5 * time.Second)
		require.Between(t, "new connections in 5s", a.dials.Load()-before, 0, 20)
		r.net.Redirect(nodeAddress(0), r.nodes[1])
		requireRecovery(r, a.Manager)
	})
}

// While writes are paused, a manager blocks at most five connections and never the application's last
// one. Afterwards it recovers, and falls silent.
func TestRecovery_PausedWrites(t *testing.T) {
	forEachCase(t, 1, redlock.Config{}, pools, func(t *testing.T, r *rig, options redis.Options) {
		a := newApplication(r, options)
		unpaused := make(chan struct{})
		r.nodes[0].OnCommand(func(c fakeredis.Command) (action fakeredis.Action) {
			if slices.Contains([]string{"EVAL", "EVALSHA", "SET", "DEL"}, c.Name) {
				action.Until = unpaused
			}
			return action
		})
		stop := a.work(t.Context(), 100)
		for range 80 {
			advance(100 * time.Millisecond)
			if n := a.inUse(); n > 5 {
				t.Fatalf("%d connections are in use, want at most 5", n)
			}
			start := time.Now()
			require.ErrorIs(t, a.client.Get(t.Context(), "x").Err(), redis.Nil)
			require.Between(t, "elapsed time", time.Since(start), 0, 5*rtt)
		}
		stop()
		close(unpaused)
		requireRecovery(r, a.Manager)

		advance(time.Second)
		before := r.commandCount()
		advance(5 * time.Second)
		require.Between(t, "commands of an idle manager in 5s", r.commandCount()-before, 0, 5*50)
		require.Equal(t, "remaining keys", len(r.nodes[0].Keys()), 0)
	})
}

// A frozen server costs the application none of its idle connections beyond the budget.
func TestRecovery_Frozen(t *testing.T) {
	forEachCase(t, 1, redlock.Config{}, pools, func(t *testing.T, r *rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		r.nodes[0].Pause()
		stop := a.work(t.Context(), 20)
		for range 100 {
			advance(100 * time.Millisecond)
			if n := a.inUse(); n > 5 {
				t.Fatalf("%d connections are in use, want at most 5", n)
			}
		}
		stop()
		r.nodes[0].Resume()
		requireRecovery(r, a.Manager)
	})
}

// After a NAT has dropped all connections, one stall is enough to replace them.
func TestRecovery_DroppedConnections(t *testing.T) {
	forEachCase(t, 1, redlock.Config{}, pools, func(t *testing.T, r *rig, options redis.Options) {
		a := newApplication(r, options)
		a.fillPools(t.Context())
		r.dropConnections()
		requireRecovery(r, a.Manager)
		start := time.Now()
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() {
				sleep(time.Duration(i) * rtt / 8)
				if err := a.Do(t.Context(), fmt.Sprint("job", i), noWork); err != nil {
					t.Errorf("Do = %v, want nil", err)
				}
			})
		}
		callers.Wait()
		require.Between(t, "elapsed time", time.Since(start), 0, 20*rtt)
		r.nodes[0].KillClients()
	})
}

// limiter is a redis.Limiter that refuses everything while it is set.
type limiter struct{ atomic.Bool }

func (l *limiter) Allow() error {
	if l.Load() {
		return errors.New("rate limit exceeded")
	}
	return nil
}

func (*limiter) ReportResult(error) {}

// A Limiter that refuses commands makes a call wait. It does not take the node down.
func TestRecovery_Limiter(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		refusing := new(limiter)
		a := newApplication(r, redis.Options{Limiter: refusing})
		handshakes := countCommands(r.nodes[0], "SCRIPT")
		refusing.Store(true)
		time.AfterFunc(1800*time.Millisecond, func() { refusing.Store(false) })
		r.mustUnlock(r.mustLock(a.Manager, "a"))
		require.Equal(t, "SCRIPT commands", countCommands(r.nodes[0], "SCRIPT"), handshakes)
	})
}

// A demoted master gives no answer about a lock, although it would run a script that only reads.
func TestRecovery_StaleReads(t *testing.T) {
	forEachCase(t, 1, redlock.Config{}, map[string]func(context.Context, *rig, *redlock.Lock) error{
		"IsHeld": func(ctx context.Context, _ *rig, l *redlock.Lock) error {
			_, err := l.IsHeld(ctx)
			return err
		},
		"Inspect": func(ctx context.Context, r *rig, _ *redlock.Lock) error {
			_, err := r.Inspect(ctx, "a")
			return err
		},
		"Extend without the key": func(ctx context.Context, r *rig, l *redlock.Lock) error {
			r.nodes[0].FlushAll()
			return l.Extend(ctx, 0)
		},
		"Unlock without the key": func(ctx context.Context, r *rig, l *redlock.Lock) error {
			r.nodes[0].FlushAll()
			return l.Unlock(ctx)
		},
	}, func(t *testing.T, r *rig, call func(context.Context, *rig, *redlock.Lock) error) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[0].Demote()
		require.ErrorIs(t, call(t.Context(), r, lock), redlock.ErrNoQuorum)
		r.nodes[0].SetRole("master")
	})
}

// A server that accepts connections and refuses every command is not dialed in a tight loop.
func TestRecovery_RefusedCommands(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[0].FailWith("evalsha", "MOVED 1 10.0.0.1:6379")
		_ = lock.Unlock(t.Context())
		before := countCommands(r.nodes[0], "PING")
		advance(5 * time.Second)
		require.Between(t, "handshakes in 5s", countCommands(r.nodes[0], "PING")-before, 1, 55)
	})
}

// While the application uses all connections, a call waits for one. It does not take the node down.
func TestRecovery_BusyPool(t *testing.T) {
	forEachCase(t, 1, redlock.Config{}, map[string]redis.Options{
		"PoolSize":       {PoolSize: 4, PipelinePoolSize: -1},
		"MaxActiveConns": {PoolSize: 10, MaxActiveConns: 4, PipelinePoolSize: -1},
	}, func(t *testing.T, r *rig, options redis.Options) {
		a := newApplication(r, options)
		lock := r.mustLock(a.Manager, "a", jobToken)
		r.nodes[0].OnCommand(when("STRLEN", fakeredis.Action{Delay: 1500 * time.Millisecond}))
		var reads sync.WaitGroup
		defer reads.Wait()
		for range 4 {
			reads.Go(func() { a.client.StrLen(t.Context(), "x") })
		}
		advance(50 * time.Millisecond)
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}

// Dead connections do not pile up in a client that has no timeout.
func TestRecovery_NoTimeout(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		a := newApplication(r, redis.Options{PoolSize: 10, PipelinePoolSize: -1, ReadTimeout: -1})
		for range 20 {
			r.dropConnections()
			requireRecovery(r, a.Manager)
			advance(6 * time.Second)
		}
		require.Equal(t, "connections in use", a.inUse(), 0)
	})
}

// Every script has an argument where a hook that prefixes keys looks for one, probes included.
func TestRecovery_HookExpectsKey(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		a := newApplication(r, redis.Options{})
		a.client.AddHook(beforeEach(func(cmd redis.Cmder) {
			if strings.HasPrefix(cmd.Name(), "eval") && len(cmd.Args()) < 4 {
				t.Errorf("the hook got %q, want an argument after numkeys", cmd.Args())
			}
		}))
		r.nodes[0].Pause()
		time.AfterFunc(1500*time.Millisecond, r.nodes[0].Resume)
		r.mustUnlock(r.mustLock(a.Manager, "a"))
		if countCommands(r.nodes[0], "EVAL") == 0 {
			t.Error("there was no probe")
		}
	})
}

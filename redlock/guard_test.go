package redlock_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

func minuteGuard() redlock.Config {
	return redlock.Config{TTL: 10 * time.Second, RestartGuard: time.Minute}
}

func guardOf(guard time.Duration, prefix string) redlock.Config {
	return redlock.Config{TTL: time.Second, RestartGuard: guard, KeyPrefix: prefix}
}

// requireNoQuorum requires that TryLock fails with ErrNoQuorum.
func requireNoQuorum(r *rig.Rig, m *redlock.Manager) {
	r.T.Helper()
	_, err := m.TryLock(r.T.Context(), "probe")
	require.ErrorIs(r.T, err, redlock.ErrNoQuorum)
}

func guardAndTTL(d time.Duration, prefix string) redlock.Config {
	return redlock.Config{TTL: d, RestartGuard: d, KeyPrefix: prefix}
}

// A node that has lost its data does not vote until every lock that it may have had has expired.
func TestGuard_DataLoss(t *testing.T) {
	t.Parallel()
	for name, forget := range map[string]func(*fakeredis.Node){
		"restart":  func(n *fakeredis.Node) { n.Kill(); n.StartEmpty() },
		"FLUSHALL": (*fakeredis.Node).FlushAll,
		"failover": func(n *fakeredis.Node) {
			n.SetRole("slave")
			n.Do("DEL", "a")
			n.SetRole("master")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.Bubble(t, 3, minuteGuard(), func(t *testing.T, r *rig.Rig) {
				_ = r.Ping(t.Context())
				faketime.Advance(63 * time.Second) // the new nodes are admitted, and were waited for once
				require.NoError(t, r.Ping(t.Context()))
				other := r.NewManager(minuteGuard())
				require.NoError(t, other.Ping(t.Context()))
				lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Minute))
				r.Nodes[2].Do("DEL", "a") // as if only two had it
				forget(r.Nodes[0])
				for lock.Valid() {
					_, _ = r.TryLock(t.Context(), "b") // it may admit the node, and must not
					if got, err := other.TryLock(t.Context(), "a"); err == nil {
						t.Fatalf("TryLock = %v while the first holder is valid, want an error", got)
					}
					faketime.Advance(time.Second)
				}
				faketime.Advance(5 * time.Second)
				r.Nodes[1].Kill() // its vote is needed again
				faketime.Advance(time.Second)
				r.MustLock(other, "a")
			})
		})
	}
}

// Without RestartGuard, a node that loses its data can grant a lock whose holder is cut off throughout the grace
// period. This is what the guard prevents.
func TestGuard_Disabled(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		holder := r.NewProcess(redlock.Config{})
		r.Nodes[2].Kill()
		lock := r.MustLock(holder.Manager, "a", redlock.WithTTL(time.Minute))
		holder.Freeze()
		r.Nodes[0].Kill()
		r.Nodes[0].StartEmpty()
		r.Nodes[2].Start()
		faketime.Advance(time.Second)
		r.MustLock(r.Manager, "a")
		require.Equal(t, "Valid", lock.Valid(), true)
	})
}

// New or restarted nodes are quarantined until the guard has passed or Admit is called.
func TestGuard_NewDeployment(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	down := 0
	hooks := redlock.Hooks{NodeDown: func(redlock.NodeEvent) { down++ }}
	rig.Bubble(t, 3, minuteGuard(), func(t *testing.T, r *rig.Rig) {
		until := time.Now().Add(time.Minute)
		_ = r.Ping(t.Context())
		faketime.Advance(time.Second)
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, "quarantined until "+until.Format(time.DateTime))
		if !strings.Contains(log.String(), "redlock: node is quarantined until ") || down != 3 {
			t.Errorf("NodeDown was called %d times, want 3 and a warning about the quarantine in:\n%s", down, &log)
		}
		require.NoError(t, r.Admit(t.Context()))
		r.MustUnlock(r.MustLock(r.Manager, "a"))

		rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Kill(); n.StartEmpty() })
		begun := time.Now()
		lock, err := r.Lock(rig.WithTimeout(t, time.Hour), "a")
		for errors.Is(err, redlock.ErrNoQuorum) {
			lock, err = r.Lock(rig.WithTimeout(t, time.Hour), "a")
		}
		waited := time.Since(begun)
		require.NoError(t, err)
		require.Between(t, "elapsed time", waited, time.Minute, 63*time.Second)
		r.MustUnlock(lock)
		rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Kill(); n.Start() }) // a planned restart, with the data
		require.NoError(t, r.Admit(t.Context()))
		synctest.Wait()
		r.MustLock(r.Manager, "a")
	}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), redlock.WithHooks(hooks))
}

// Locks remain available while the nodes are replaced one after the other.
func TestGuard_RollingRestart(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, minuteGuard(), func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		for _, node := range r.Nodes {
			node.Kill()
			node.StartEmpty()
			for range 63 { // then it votes: the next one is away
				r.MustUnlock(r.MustLock(r.Manager, "a"))
				faketime.Advance(time.Second)
			}
		}
	})
}

// The quarantine begins with the restart, also while a manager on the application's clients is idle.
func TestGuard_IdleClient(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		cfg := guardOf(10*time.Second, "")
		for i := range r.Nodes {
			cfg.Nodes = append(cfg.Nodes, redlock.Client(r.NewClient(redis.Options{Addr: rig.NodeAddress(i)})))
		}
		m := r.NewManager(cfg)
		require.NoError(t, m.Admit(t.Context()))
		for _, n := range r.Nodes {
			n.StartEmpty()
			faketime.Advance(cfg.RestartGuard + 3*time.Second)
		}
		r.MustLock(m, "a")
	})
}

// An idle manager leaves a Limiter's permits to the application.
func TestGuard_Limiter(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		cfg := guardOf(time.Second, "")
		client := r.NewClient(redis.Options{})
		client.Options().Limiter = new(rig.Limiter)
		cfg.Nodes = []redlock.Node{redlock.Client(client)}
		require.NoError(t, r.NewManager(cfg).Admit(t.Context()))
		before := r.CommandCount()
		faketime.Advance(time.Minute)
		require.Equal(t, "commands of an idle manager", r.CommandCount()-before, 0)
	})
}

// Until Admit completes the raising of a guard, no key outlasts the old one.
func TestGuard_Raise(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, guardOf(time.Second, ""), func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		raised := r.NewManager(guardOf(10*time.Second, ""))
		lock := r.MustLock(raised, "a")
		_, err := raised.TryLock(t.Context(), "b", redlock.WithTTL(10*time.Second))
		for _, err := range []error{err, lock.Extend(t.Context(), 10*time.Second), lock.ExtendBy(t.Context(), time.Second)} {
			if !errors.Is(err, redlock.ErrNoQuorum) || r.Nodes[0].PTTL("a") > time.Second {
				t.Errorf("error = %v, want ErrNoQuorum and an unchanged TTL", err)
			}
		}
		require.NoError(t, raised.Admit(t.Context()))
		require.NoError(t, lock.Extend(t.Context(), 10*time.Second))
	})
}

// Repair sets no key on a quarantined node.
func TestGuard_Repair(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, guardOf(10*time.Second, ""), func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		r.Nodes[0].FlushAll()
		faketime.Advance(9 * time.Second)
		r.RequireKeys("a", 2)
		faketime.Advance(4 * time.Second)
		r.RequireKeys("a", 3)
	})
}

// A service waits for its own guard, and keeps its own longest TTL.
func TestGuard_OtherService(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, guardOf(10*time.Second, "long:"), map[string]bool{"by time": false, "by Admit": true},
		func(t *testing.T, r *rig.Rig, admit bool) {
			short := r.NewManager(guardOf(time.Second, "short:"))
			requireNoQuorum(r, short)
			if admit {
				require.NoError(t, short.Admit(t.Context()))
			}
			faketime.Advance(9 * time.Second)
			r.MustLock(short, "a")
			requireNoQuorum(r, r.Manager)
			faketime.Advance(2 * time.Second)
			r.MustLock(r.Manager, "a", redlock.WithTTL(10*time.Second))
		})
}

// Short-lived managers share one quarantine.
func TestGuard_ShortLivedManagers(t *testing.T) {
	t.Parallel()
	cfg := guardOf(10*time.Second, "")
	rig.Bubble(t, 3, cfg, func(t *testing.T, r *rig.Rig) {
		for range 4 {
			m := r.NewManager(cfg)
			requireNoQuorum(r, m)
			require.NoError(t, m.Close(t.Context()))
			faketime.Advance(3 * time.Second)
		}
		r.MustLock(r.NewManager(cfg), "a")
	})
}

// A restart does not complete the raising of a guard.
func TestGuard_RaiseByRestart(t *testing.T) {
	t.Parallel()
	short := guardAndTTL(time.Second, "")
	rig.Bubble(t, 3, short, func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		require.NoError(t, r.Close(t.Context()))
		rig.Each(r.Nodes, (*fakeredis.Node).Start)
		long := r.NewManager(guardAndTTL(10*time.Second, ""))
		_ = long.Ping(t.Context())
		faketime.Advance(12 * time.Second)
		cron := r.NewManager(short)
		r.MustLock(cron, "b")
		l, err := long.TryLock(t.Context(), "a")
		if err != nil {
			return
		}
		rig.Each(r.Nodes[:2], (*fakeredis.Node).StartEmpty)
		faketime.Advance(3 * time.Second)
		r.RequireExclusion(l, cron)
	})
}

// A node that lost its data rejects a repair on a connection that stayed open.
func TestGuard_RejectsRepair(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, guardOf(10*time.Second, ""), func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[0].FlushAll()
		r.MustExtend(lock, 5*time.Second)
		faketime.Advance(time.Millisecond)
		r.RequireKeys("a", 2)
	})
}

// A server that lacks a command or a permission for the guard is misconfigured.
func TestGuard_Unsupported(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]func(*fakeredis.Node){
		"EVAL is denied":  func(n *fakeredis.Node) { n.Deny("eval") },
		"HSET is denied":  func(n *fakeredis.Node) { n.Deny("hset") },
		"HSET is unknown": func(n *fakeredis.Node) { n.FailWith("hset", "ERR Unknown Redis command called from script") },
		"HSET is blocked": func(n *fakeredis.Node) { n.FailWith("hset", "ERR not available on this service") },
		"EVAL is unknown": func(n *fakeredis.Node) { n.FailWith("eval", "ERR unknown command 'EVAL'") },
	}, func(t *testing.T, r *rig.Rig, restrict func(*fakeredis.Node)) {
		restrict(r.Nodes[0])
		requirelock.ConfigError(t, r.NewManager(minuteGuard()).Ping(t.Context()), "nodes[0]", "not support restart_guard")
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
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

// A lock is stored on every node, excludes other managers, and is free again after Unlock.
func TestTryLock_Lifecycle(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		other := r.NewManager(redlock.Config{})
		lock := r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 3)
		_, err := other.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		requirelock.Locked(t, other, "a", true)
		r.MustExtend(lock, time.Minute)
		requirelock.Held(t, lock)
		r.MustUnlock(lock)
		r.RequireKeys("a", 0)
		r.MustLock(other, "a")
	})
}

// The quorum is a majority of all configured nodes, not of the reachable ones.
func TestTryLock_Quorum(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 6; n++ {
		for dead := 1; dead <= n; dead++ {
			rig.Bubble(t, n, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				rig.Each(r.Nodes[:dead], (*fakeredis.Node).Kill)
				_, err := r.TryLock(t.Context(), "a")
				if enough := 2*(n-dead) > n; enough != (err == nil) || !enough && !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("TryLock with %d of %d nodes = %v, want a lock from a majority or ErrNoQuorum", n-dead, n, err)
				}
			})
		}
	}
}

// Grants that arrive after the validity has run out are not a lock, and their keys are released.
func TestTryLock_LateGrants(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{NodeTimeout: time.Second}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(0, 200*time.Millisecond) })
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a", redlock.WithTTL(200*time.Millisecond))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 200*time.Millisecond)
		faketime.Advance(time.Second)
		r.RequireExecuted("a", 3)
		r.RequireKeys("a", 0)
	})
}

// TryLock needs one round trip to find a holder or other data.
func TestTryLock_OneRoundTrip(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "held")
		rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("RPUSH", "list", "x") })
		r.SetRoundTrip(rig.RTT)
		start := time.Now()
		_, held := r.TryLock(t.Context(), "held")
		_, list := r.TryLock(t.Context(), "list")
		require.ErrorIs(t, held, redlock.ErrTaken)
		requirelock.ConfigError(t, list, "resource")
		require.Equal(t, "elapsed time", time.Since(start), 2*rig.RTT)
	})
}

// A server that reports version 7 but lacks SET NX GET still works.
func TestTryLock_NoSetWithGet(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(_ *testing.T, r *rig.Rig) {
		r.Nodes[0].OnCommand(rig.When("SET", fakeredis.Action{Reply: "-ERR syntax error\r\n"}))
		r.MustUnlock(r.MustLock(r.Manager, "a"))
		r.RequireKeys("a", 0)
	})
}

// An error reply is not a vote. It is reported as a ConfigError only if the configuration can cause
// it.
func TestTryLock_ErrorReplies(t *testing.T) {
	t.Parallel()
	for line, is := range map[string]error{
		"OOM command not allowed when used memory > 'maxmemory'.": redlock.ErrNoQuorum, // rejected: it would have granted
		"LOADING Redis is loading the dataset in memory":          redlock.ErrNoQuorum,
		"NOPERM this user has no permissions":                     new(redlock.ConfigError),
		"MOVED 1 127.0.0.1:1":                                     new(redlock.ConfigError),
	} {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Nodes[0].Set("a", "another's", 0)
			r.Nodes[1].FailWith("set", line)
			_, err := r.TryLock(t.Context(), "a")
			_, misconfigured := errors.AsType[*redlock.ConfigError](err)
			if !errors.Is(err, redlock.ErrNoQuorum) || misconfigured != (is != redlock.ErrNoQuorum) {
				t.Errorf("%s: TryLock = %v, want ErrNoQuorum with a %T", line, err, is)
			}
		})
	}
}

// If a manager acquires a resource again because the nodes have lost its keys, the earlier lock ends
// before TryLock returns.
func TestTryLock_ReplacesLostLock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		older := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.FlushAll() })
		newer, err := r.TryLock(t.Context(), "a")
		require.NoError(t, err)
		require.ErrorIs(t, older.Err(), redlock.ErrLost)
		synctest.Wait()
		if held := r.Held(); len(held) != 1 || held[0] != newer {
			t.Errorf("Held = %v, want only the newer lock", held)
		}
		r.RequireKeys("a", 3)
	})
}

// Of several managers that try at the same moment, exactly one gets the lock.
func TestTryLock_OneWinner(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		for _, managers := range []int{2, 3, 5} {
			t.Run(fmt.Sprintf("%d managers on %d nodes", managers, nodes), func(t *testing.T) {
				t.Parallel()
				rig.Bubble(t, nodes, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
					for range managers - 1 {
						r.NewManager(redlock.Config{})
					}
					for _, m := range r.Managers {
						require.NoError(t, m.Ping(t.Context()))
					}
					rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetJitter(rig.RTT) })
					for round := range 50 * *rounds {
						won := make(chan *redlock.Lock, managers)
						var calls sync.WaitGroup
						for _, m := range r.Managers {
							calls.Go(func() {
								lock, err := m.TryLock(t.Context(), "a")
								if err == nil {
									won <- lock
								} else if !errors.Is(err, redlock.ErrTaken) {
									t.Errorf("TryLock = %v, want a lock or ErrTaken", err)
								}
							})
						}
						calls.Wait()
						require.Equal(t, fmt.Sprint("holders in round ", round), len(won), 1)
						require.NoError(t, (<-won).Unlock(t.Context()))
						faketime.Advance(10 * rig.RTT)
					}
				})
			})
		}
	}
}

// A split vote is resolved although the first node has not replied to an earlier attempt.
func TestTryLock_SplitVote(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.SetRoundTrip(rig.RTT)
		r.Nodes[0].OnCommand(rig.When("EVAL", fakeredis.Action{Delay: 900 * time.Millisecond}))
		rig.Each(r.Nodes[1:], func(node *fakeredis.Node) { node.Set("a", "another's", time.Minute) })
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.ErrorIs(t, err, redlock.ErrTaken)
		rig.Each(r.Nodes[1:3], func(node *fakeredis.Node) { node.Do("DEL", "a") })
		rig.Each(r.Nodes[3:], func(node *fakeredis.Node) { node.Set("a", "a contender's", 2*rig.RTT) })
		_, err = r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
	})
}

// TryLock returns at its deadline.
func TestTryLock_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.TryLock(ctx, "b")
		return err
	})
}

// TryLock applies its options.
func TestTryLock_Options(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Minute), redlock.WithCarry(17), rig.JobToken)
		require.Equal(t, "Resource", lock.Resource(), "a")
		require.Equal(t, "Carry", lock.Carry(), 17)
		require.Equal(t, "GET a", r.Nodes[0].Get("a"), "job")
		require.Equal(t, "PTTL a", r.Nodes[0].PTTL("a"), time.Minute)
	})
}

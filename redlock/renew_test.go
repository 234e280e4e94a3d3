package redlock_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// A failed renewal is retried until the lock expires.
func TestRenew_RetriesUntilExpiry(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 3 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		faketime.Advance(10 * time.Second)
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "LOADING not yet") })
		faketime.Advance(lock.Remaining() - 200*time.Millisecond)
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "") })
		faketime.Advance(200 * time.Millisecond)
		require.NoError(t, lock.Err())
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "LOADING not yet") })
		until := lock.Until()
		require.Receive(t, "the end of the lock", lock.Done())
		require.Equal(t, "delay of Done after Until", time.Since(until), 0)
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
	})
}

// A renewed lock survives an outage of the majority that lasts a third of its TTL.
func TestRenew_MajorityOutage(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "stopped": (*fakeredis.Node).Pause,
		"cut off": func(node *fakeredis.Node) { node.Blackhole(true) },
	} {
		t.Run(name, func(t *testing.T) {
			const ttl = 9 * time.Second
			for phase := range time.Duration(5) { // of the outage, in the time between two renewals
				rig.Bubble(t, 3, redlock.Config{TTL: ttl}, func(t *testing.T, r *rig.Rig) {
					lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
					faketime.Advance(2*ttl + phase*ttl/15)
					rig.Each(r.Nodes[1:], fault)
					faketime.Advance(ttl / 3)
					r.ClearFaults(1)
					r.ClearFaults(2)
					faketime.Advance(2 * ttl)
					if err := lock.Err(); err != nil {
						t.Errorf("phase %d: Err = %v, want nil", phase, err)
					}
				})
			}
		})
	}
}

// Renewed locks need no goroutine each, and their renewals are spread over time.
func TestRenew_ManyLocks(t *testing.T) {
	rig.Bubble(t, 1, redlock.Config{TTL: 30 * time.Second}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "first", redlock.WithAutoRenew())
		before := runtime.NumGoroutine()
		const locks = 300
		for i := range locks {
			r.MustLock(r.Manager, fmt.Sprint(i), redlock.WithAutoRenew())
		}
		if more := runtime.NumGoroutine() - before; more > 0 {
			t.Errorf("%d locks added %d goroutines, want none", locks, more)
		}
		faketime.Advance(15 * time.Second)
		for range 10 {
			begun := r.CommandCount()
			faketime.Advance(time.Second)
			require.Between(t, "renewals in one second", r.CommandCount()-begun, 0, 3*locks/10)
		}
		require.Equal(t, "len(Held)", len(r.Held()), locks+1)
	})
}

// A holder learns of its loss before another one acquires the lock. Renewal is blocked at a random
// moment, and the nodes' clocks run fast by almost as much as DriftFactor allows.
func TestRenew_LossBeforeNextHolder(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	cfg := redlock.Config{TTL: 300 * ms, RetryDelayMin: 4 * ms, RetryDelayMax: 8 * ms}
	rig.Bubble(t, 3, cfg, func(t *testing.T, r *rig.Rig) {
		first := r.NewManager(cfg)
		type blockade struct {
			token string
			ends  chan struct{}
		}
		var blocked atomic.Pointer[blockade]
		for _, node := range r.Nodes {
			node.SetClockRate(1.009)
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if b := blocked.Load(); b != nil && slices.Contains(c.Args, b.token) {
					a.Until = b.ends
				}
				return a
			})
		}
		for range *rounds {
			held := r.MustLock(first, "a", redlock.WithAutoRenew())
			faketime.Advance(rand.N(300 * time.Millisecond))
			block := &blockade{held.Token(), make(chan struct{})}
			blocked.Store(block)
			next := <-r.LockAsync(r.Manager, "a")
			select {
			case <-held.Done():
			default:
				t.Error("Done is open, and another one holds the lock")
			}
			if held.Valid() {
				t.Errorf("it is valid for %v more, and another one holds the lock", held.Remaining())
			}
			blocked.Store(nil)
			close(block.ends)
			require.NoError(t, next.Unlock(t.Context()))
		}
	})
}

// A renewed lock with a short TTL survives the silent loss of its connection.
func TestRenew_DeadConnection(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		l := r.MustLock(r.Manager, "a", redlock.WithAutoRenew(), redlock.WithTTL(3*time.Second))
		faketime.Sleep(1100 * time.Millisecond)
		rig.Each(r.Nodes, (*fakeredis.Node).DropConnections)
		faketime.Sleep(20 * time.Second)
		require.NoError(t, l.Err())
	})
}

// The next renewal restores the key on a node that restarted empty, unless a majority has lost it.
func TestRenew_RestoresKey(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]redlock.LockOption{
		"renewed": redlock.WithAutoRenew(), "no expiry": redlock.WithNoExpiry(),
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, 5, redlock.Config{TTL: 3 * time.Second}, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", opt)
				for i, node := range r.Nodes { // one after the other, all of them
					node.Kill()
					faketime.Advance(5 * time.Second)
					node.StartEmpty()
					faketime.Advance(3 * time.Second)
					require.Equal(t, fmt.Sprint("value on node ", i), node.Get("a"), lock.Token())
					require.Equal(t, "key has no expiry", node.PTTL("a") == -1, name == "no expiry")
				}
				rig.Each(r.Nodes[:3], (*fakeredis.Node).FlushAll)
				faketime.Advance(2 * time.Second)
				require.ErrorIs(t, lock.Err(), redlock.ErrLost)
			})
		})
	}
}

// Frequent calls of IsHeld do not postpone the renewal that repairs a lock.
func TestRenew_NotDelayedByIsHeld(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithNoExpiry())
		r.Nodes[0].FlushAll()
		for range 100 {
			requirelock.Held(t, lock)
			faketime.Advance(time.Second)
		}
		r.RequireKeys("a", 3)
	})
}

// A history acquires "a" with automatic renewal and the default TTL, and passes the lock to test.
type history func(r *rig.Rig, test func(*redlock.Lock))

func extendedToMinute(opts ...redlock.LockOption) history {
	return func(r *rig.Rig, test func(*redlock.Lock)) {
		lock := r.MustLock(r.Manager, "a", opts...)
		r.MustExtend(lock, time.Minute)
		test(lock)
	}
}

func resumedWith(ttl time.Duration) history {
	return func(r *rig.Rig, test func(*redlock.Lock)) {
		first := r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(ttl))
		require.NoError(r.T, first.Detach())
		lock, err := r.Resume(r.T.Context(), "a", first.Token(), redlock.WithAutoRenew())
		require.NoError(r.T, err)
		test(lock)
	}
}

var histories = map[string]history{
	"fresh":  func(r *rig.Rig, test func(*redlock.Lock)) { test(r.MustLock(r.Manager, "a", redlock.WithAutoRenew())) },
	"Extend": extendedToMinute(redlock.WithAutoRenew()),
	"ExtendBy": func(r *rig.Rig, test func(*redlock.Lock)) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		require.NoError(r.T, lock.ExtendBy(r.T.Context(), time.Hour))
		test(lock)
	},
	"Extend that a minority has missed": func(r *rig.Rig, test func(*redlock.Lock)) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		minority := r.Nodes[len(r.Nodes)/2+1:]
		rig.Each(minority, (*fakeredis.Node).Kill)
		r.MustExtend(lock, time.Hour)
		rig.Each(minority, (*fakeredis.Node).Start) // with the key and its short TTL
		faketime.Advance(lock.TTL() / 3)
		test(lock)
	},
	"Extend that a minority has refused": func(r *rig.Rig, test func(*redlock.Lock)) { // no check follows a refusal
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		minority := r.Nodes[len(r.Nodes)/2+1:]
		rig.Each(minority, func(n *fakeredis.Node) { n.FailWith("evalsha", "ERR try again") })
		r.MustExtend(lock, time.Hour)
		rig.Each(minority, func(n *fakeredis.Node) { n.FailWith("evalsha", "") })
		faketime.Advance(lock.TTL() / 3)
		test(lock)
	},
	"resumed with more": resumedWith(time.Hour),
	"resumed with less": resumedWith(2 * time.Second),
	"extended reader":   extendedToMinute(redlock.WithAutoRenew(), redlock.WithShared()),
	"extended job": func(r *rig.Rig, test func(*redlock.Lock)) {
		job := recipes.Job{Manager: r.Manager, Name: "a", Period: time.Hour}
		ran, err := job.Run(r.T.Context(), func(_ context.Context, lock *redlock.Lock) error {
			r.MustExtend(lock, time.Minute)
			test(lock)
			return nil
		})
		require.Equal(r.T, "ran", ran, true)
		require.ErrorIs(r.T, err, redlock.ErrLost)
	},
}

// Whatever time a lock has, it is renewed in each interval. That never shortens it, repairs it on a minority,
// and notices that its keys were deleted.
func TestRenew_AnyHistory(t *testing.T) {
	t.Parallel()
	for name, acquire := range histories {
		for _, n := range []int{1, 3} {
			for _, age := range []time.Duration{0, 20 * time.Second} {
				t.Run(fmt.Sprintf("%s/%d nodes/after %v", name, n, age), func(t *testing.T) {
					rig.OnBothTransports(t, n, func(t *testing.T, r *rig.Rig) {
						acquire(r, func(lock *redlock.Lock) {
							interval := lock.TTL() / 3
							requireNeverShorter(r, lock, age)

							for _, node := range r.Nodes[n/2+1:] {
								node.FlushAll()
								faketime.Advance(interval)
								r.RequireKeys("a", n)
								requireNeverShorter(r, lock, age)
							}

							require.NoError(t, r.NewManager(redlock.Config{}).ForceUnlock(t.Context(), "a"))
							faketime.Advance(interval)
							require.ErrorIs(t, lock.Err(), redlock.ErrLost)
						})
					})
				})
			}
		}
	}
}

// requireNeverShorter requires that, for the time d, lock stays valid, its end never moves back, and its key
// outlasts it on every node.
func requireNeverShorter(r *rig.Rig, lock *redlock.Lock, d time.Duration) {
	r.T.Helper()
	synctest.Wait()
	until := lock.Until()
	for end := time.Now().Add(d); ; faketime.Advance(500 * time.Millisecond) {
		require.NoError(r.T, lock.Err())
		rig.RequireAtLeast(r.T, "the change of Until", lock.Until().Sub(until), 0)
		until = lock.Until()
		for _, node := range r.Nodes {
			rig.RequireAtLeast(r.T, "PTTL", node.PTTL("a"), lock.Remaining())
		}
		if !time.Now().Before(end) {
			return
		}
	}
}

// A node that missed the acquire and later replied with errors gets the key from a renewal.
func TestRenew_AfterErrorReplies(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		away := r.Nodes[2]
		away.OnCommand(rig.When("SET", fakeredis.Action{Drop: true}))
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		away.Kill()
		away.OnCommand(nil)
		faketime.Advance(2 * lock.TTL())
		away.FailWith("evalsha", "LOADING Redis is loading the dataset in memory")
		away.StartEmpty()
		faketime.Advance(rig.CleanupTime)
		away.FailWith("evalsha", "")
		faketime.Advance(lock.TTL())
		r.RequireKeys("a", 3)
	})
}

// A key that a renewal repairs lasts as long as the lock, even if that is longer than the lock's TTL.
// Two nodes lose the key, one long after the other.
func TestRenew_RepairLastsAsLong(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig.Rig) {
		other := r.NewManager(redlock.Config{})
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		require.NoError(t, lock.ExtendBy(t.Context(), time.Hour))
		r.Nodes[2].FlushAll()
		faketime.Advance(lock.TTL() / 3) // the renewal interval
		require.Between(t, "PTTL on node 2", r.Nodes[2].PTTL("a"), lock.Remaining(), lock.Remaining()+time.Minute)
		faketime.Advance(20 * time.Second)
		r.Nodes[1].FlushAll()
		requirelock.Taken(t, other, "a")
	})
}

// A renewed lock survives a node that fails before the lock has been repaired.
func TestRenew_BareMajority(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 5, redlock.Config{}, rig.RenewedLocks, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		lock := r.LockOnBareMajority(opts...)
		r.Nodes[0].Kill()
		r.Nodes[0].FlushAll()
		faketime.Advance(time.Minute)
		r.RequireKeys("a", 4)
		r.MustUnlock(lock)
	})
}

// A renewed lock is repaired on all nodes long before its first regular renewal.
func TestRenew_AfterContention(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{TTL: time.Hour}
	rig.ForEachCase(t, 5, cfg, rig.RenewedLocks, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		r.LockOnBareMajority(opts...)
		faketime.Advance(100 * time.Millisecond)
		r.RequireKeys("a", 5)
	})
}

// A renewed lock survives a rolling restart between two renewals, which no command of its own notices.
func TestRenew_RollingRestart(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour), redlock.WithAutoRenew())
		for _, n := range r.Nodes {
			n.Kill()
			faketime.Advance(100 * time.Millisecond)
			n.StartEmpty()
			faketime.Advance(2 * time.Second)
			r.RequireKeys("a", 3)
		}
		r.MustUnlock(lock)
	})
}

// Config.AutoRenew renews every lock, at the latest after each Config.RenewInterval.
func TestRenew_ConfiguredInterval(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{TTL: 30 * time.Second, AutoRenew: true, RenewInterval: time.Second}
	rig.Bubble(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		for range 60 {
			faketime.Advance(700 * time.Millisecond)
			require.Between(t, "PTTL", r.Nodes[0].PTTL("a"), cfg.TTL-cfg.RenewInterval, cfg.TTL)
		}
		requirelock.Held(t, lock)
	})
}

// A renewal that falls due during an Extend is made up for if that fails.
func TestRenew_DuringFailedExtend(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		require.NoError(t, lock.Extend(t.Context(), 0)) // the next renewal is due in 3 to 3.3 seconds
		faketime.Advance(2900 * time.Millisecond)
		r.SetRoundTrip(700 * time.Millisecond)
		require.ErrorIs(t, lock.Extend(rig.WithTimeout(t, 600*time.Millisecond), 0), context.DeadlineExceeded)
		r.SetRoundTrip(rig.RTT)
		faketime.Advance(2 * lock.TTL())
		require.NoError(t, lock.Err())
	})
}

// A failed renewal is retried within half a second, however long the TTL is.
func TestRenew_RetryDelay(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{TTL: 3 * time.Minute}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		r.Nodes[0].FailWith("pexpire", "BUSY Redis is busy running a script")
		faketime.Advance(time.Minute)
		before := rig.CountCommands(r.Nodes[0], "EVALSHA")
		faketime.Advance(10 * time.Second)
		require.Equal(t, "renewals in 10s", rig.CountCommands(r.Nodes[0], "EVALSHA")-before, 20)
	})
}

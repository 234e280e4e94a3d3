package redlock_test

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// requireNoExpiry requires that the accessors of lock describe a lock without expiry.
func requireNoExpiry(t *testing.T, lock *redlock.Lock) {
	t.Helper()
	require.Equal(t, "TTL", lock.TTL(), 0)
	require.Equal(t, "Until", lock.Until(), time.Time{})
	require.Equal(t, "Remaining", lock.Remaining(), math.MaxInt64)
}

// resetAt resets the connection of a node's k-th script from now on, before or after executing it.
func resetAt(node *fakeredis.Node, k int, executed bool) (happened func() bool) {
	var scripts atomic.Int64
	node.OnCommand(func(c fakeredis.Command) fakeredis.Action {
		reset := (c.Name == "EVAL" || c.Name == "EVALSHA") && int(scripts.Add(1)) == k
		return fakeredis.Action{Cut: reset && !executed, CutReply: reset && executed}
	})
	return func() bool { return int(scripts.Load()) >= k }
}

// firstScript applies an action to the next script that a node receives.
func firstScript(node *fakeredis.Node, action fakeredis.Action) {
	var seen atomic.Bool
	node.OnCommand(func(c fakeredis.Command) fakeredis.Action {
		if c.Name == "EVALSHA" && !seen.Swap(true) {
			return action
		}
		return fakeredis.Action{}
	})
}

// No single reset leaves a key without expiry, also if NodeTimeout disables retries.
func TestNoExpiry_ConnectionReset(t *testing.T) {
	t.Parallel()
	const scripts = 4 // acquire, persist, retire and release
	for k := 1; k <= scripts; k++ {
		for _, executed := range []bool{false, true} {
			test := func(t *testing.T, r *rig.Rig) {
				r.MustUnlock(r.MustLock(r.Manager, "a"))
				happened := resetAt(r.Nodes[0], k, executed)
				ran := false
				_ = r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error {
					ran = true
					return nil
				}, rig.JobToken, redlock.WithNoExpiry())
				if !happened() {
					t.Fatal("no connection was reset")
				}
				faketime.Advance(time.Second)
				if r.Nodes[0].Exists("a") && (ran || r.Nodes[0].PTTL("a") <= 0) {
					t.Errorf("the key is left with the TTL %v", r.Nodes[0].PTTL("a"))
				}
				faketime.Advance(10 * time.Second) // the key of an acquire without a reply expires
			}
			t.Run(fmt.Sprint(k, "/", executed), func(t *testing.T) {
				rig.OnBothTransports(t, 1, test)
				rig.Bubble(t, 1, rig.ShortTimeout, test)
			})
		}
	}
}

// An outage that begins when a new lock's expiry is removed leaves no permanent key.
func TestNoExpiry_Outage(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(n *fakeredis.Node) (heal func()){
		"lost replies": func(n *fakeredis.Node) func() { n.DropReplies(true); return func() { n.DropReplies(false) } },
		"stall":        func(n *fakeredis.Node) func() { n.Stall(true); return func() { n.Stall(false) } },
		"restart":      func(n *fakeredis.Node) func() { n.Kill(); return n.Start },
	} {
		for _, outage := range []time.Duration{time.Second, 3 * time.Second} {
			t.Run(fmt.Sprint(name, "/", outage), func(t *testing.T) {
				rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
					n := r.Nodes[0]
					r.Connect()
					n.SetDelay(0, 10*time.Millisecond)
					var faults sync.WaitGroup
					faults.Go(func() {
						for start := time.Now(); n.PTTL("a") != -1; {
							if time.Since(start) > time.Second {
								t.Error("the key's expiry was never removed")
								return
							}
							faketime.Sleep(time.Millisecond)
						}
						heal := fault(n)
						faketime.Sleep(outage)
						heal()
					})
					err := r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error { return nil }, rig.PermanentJob...)
					faults.Wait()
					faketime.Advance(20 * time.Second)
					if n.Exists("a") {
						t.Errorf("Do = %v, and the key remains with the TTL %v", err, n.PTTL("a"))
					}
				})
			})
		}
	}
}

// A call that is canceled while a distant server removes the expiry leaves no key.
func TestNoExpiry_CanceledAcquire(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{time.Millisecond, 150 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				r.Nodes[0].SetDelay(0, delay)
				ctx := rig.WithTimeout(t, delay*3/2)
				if _, err := r.TryLock(ctx, "a", rig.PermanentJob...); err == nil || r.Nodes[0].PTTL("a") > 0 {
					t.Fatalf("setup: TryLock = %v, and the key has the TTL %v", err, r.Nodes[0].PTTL("a"))
				}
				faketime.Advance(time.Second)
				r.RequireExecuted("a", 1)
				r.RequireKeys("a", 0)
			})
		})
	}
}

// The repeated release of a lock without expiry never deletes the key of the token's next user.
func TestNoExpiry_SparesNextUser(t *testing.T) {
	t.Parallel()
	for k := 1; k <= 3; k++ {
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				host := r.Net.NewHost()
				host.Path(r.Nodes[0]).SetDelay(50*time.Millisecond, 50*time.Millisecond)
				m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: host.DialContext}}})
				lock := r.MustLock(m, "a", rig.JobToken, redlock.WithNoExpiry())
				resetAt(r.Nodes[0], k, true)
				released := make(chan error, 1)
				go func() { released <- lock.Unlock(t.Context()) }()
				for start := time.Now(); r.Nodes[0].Exists("a"); {
					require.Between(t, "time until the key is deleted", time.Since(start), 0, require.Deadline)
					faketime.Sleep(time.Millisecond)
				}
				r.Nodes[0].Set("a", "job", 0)
				require.NoError(t, <-released)
				faketime.Advance(time.Minute)
				r.RequireKeys("a", 1)
			})
		})
	}
}

// The retries of a failed Unlock stop when the manager takes the lock over, and so spare its next user.
func TestNoExpiry_Takeover(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		firstScript(r.Nodes[0], fakeredis.Action{Reply: "-BUSY Redis is busy running a script\r\n"})
		if first.Unlock(t.Context()) == nil {
			t.Fatal("setup: Unlock succeeded")
		}
		r.MustUnlock(r.MustLock(r.Manager, "a", rig.PermanentJob...))
		next := r.MustLock(r.NewManager(redlock.Config{}), "a", rig.JobToken)
		faketime.Advance(time.Second)
		r.MustUnlock(next)
	})
}

// The token's next user cannot acquire while a delayed release may still reach its key.
func TestNoExpiry_DelayedRelease(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		firstScript(r.Nodes[0], fakeredis.Action{Delay: 2500 * time.Millisecond})
		_ = first.Unlock(t.Context())
		next := <-r.LockAsync(r.NewManager(redlock.Config{}), "a", rig.JobToken, redlock.WithTTL(time.Minute))
		faketime.Advance(20 * time.Second)
		r.MustUnlock(next)
	})
}

// Successive uses of a token do not leave keys without expiry that add up to a majority.
func TestNoExpiry_Leftovers(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		r.Nodes[0].Kill()
		faketime.Advance(time.Second)
		r.MustUnlock(first)
		second := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		r.Nodes[1].Kill()
		faketime.Advance(time.Second)
		if second.Unlock(t.Context()) == nil {
			t.Error("Unlock succeeded although two nodes have the key")
		}
		r.Nodes[0].Start()
		r.Nodes[1].Start()
		faketime.Advance(10 * time.Second)
		r.RequireKeys("a", 0)
	})
}

// A lock without expiry ends up without a TTL on every node, cannot be extended, and is released by
// Unlock.
func TestNoExpiry_Persisted(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[3].Set("a", "thief", time.Second)
		r.Nodes[4].SetDelay(50*time.Millisecond, 0)
		lock := r.MustLock(r.Manager, "a", redlock.WithNoExpiry())
		requireNoExpiry(t, lock)
		faketime.Advance(2 * time.Minute)
		for i, node := range r.Nodes {
			require.Equal(t, fmt.Sprint("PTTL on node ", i), node.PTTL("a"), -1)
		}
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrNoExpiry)
		require.Equal(t, "Valid", lock.Valid(), true)
		r.MustUnlock(lock)
		faketime.Advance(time.Second)
		r.RequireKeys("a", 0)
	})
}

// If no majority removes the expiry, the acquire fails and its keys are released.
func TestNoExpiry_PersistDenied(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		rig.Each(r.Nodes[:2], func(node *fakeredis.Node) { node.Deny("persist") })
		_, err := r.Lock(t.Context(), "a", redlock.WithNoExpiry())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		faketime.Advance(rig.CleanupTime)
		r.RequireExecuted("a", 3)
		r.RequireKeys("a", 0)
	})
}

// A key without expiry is released however long its node is down.
func TestNoExpiry_LongOutage(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{TTL: time.Second}, map[string][]redlock.LockOption{
		"random token": {redlock.WithNoExpiry()}, "chosen token": {redlock.WithNoExpiry(), redlock.WithToken("mine")},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		lock := r.MustLock(r.Manager, "a", opts...)
		faketime.Advance(time.Second) // every node keeps it without expiry when it was confirmed
		r.Nodes[0].Kill()
		faketime.Advance(time.Second) // the release cannot even be sent
		r.MustUnlock(lock)
		faketime.Advance(5 * time.Minute)
		r.RequireKeys("a", 1)
		r.Nodes[0].Start()
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 0)
	})
}

// A lock without expiry also works through go-redis clients.
func TestNoExpiry_Client(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithNoExpiry())
		faketime.Advance(time.Minute)
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			require.Equal(t, "PTTL", node.PTTL("a"), -1)
			require.NoError(t, lock.Err())
		})
		r.MustUnlock(lock)
		r.RequireKeys("a", 0)
	})
}

// A key without expiry from an earlier use of a token is released however late its node accepts the
// release.
func TestNoExpiry_EarlierUseOfToken(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		refuse := func(line string) {
			r.Nodes[2].FailWith("set", line)
			r.Nodes[2].FailWith("del", line)
		}
		first := r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithNoExpiry())
		refuse("LOADING Redis is loading the dataset in memory")
		r.MustUnlock(first)
		r.MustUnlock(r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(2*time.Second)))
		faketime.Advance(10 * time.Second)
		refuse("")
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 0)
	})
}

// Using a token again and again while a node is down accumulates neither goroutines nor work.
func TestNoExpiry_ReuseWhileDown(t *testing.T) {
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		r.Nodes[2].Kill()
		r.MustUnlock(first)
		goroutines := runtime.NumGoroutine()
		for range 100 {
			r.MustUnlock(r.MustLock(r.Manager, "a", rig.PermanentJob...))
		}
		require.Between(t, "new goroutines", runtime.NumGoroutine()-goroutines, -5, 5)

		before := r.CommandCount()
		r.Nodes[2].Start()
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 0)
		require.Between(t, "commands for the cleanup", r.CommandCount()-before, 1, 10)
	})
}

// A key without expiry is removed from a node that returns while the token's next user holds the lock.
func TestNoExpiry_OutlastsNextUser(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		r.Nodes[2].Kill()
		r.MustUnlock(first)
		next := r.MustLock(r.NewManager(redlock.Config{}), "a", rig.JobToken, redlock.WithTTL(time.Minute))
		r.Nodes[2].Start()
		faketime.Advance(2 * rig.CleanupTime)
		r.MustUnlock(next)
		faketime.Advance(2 * rig.CleanupTime)
		r.RequireKeys("a", 0)
	})
}

// A node may reply to the acquire while the lock loses its expiry. Only the race detector can fail this test.
func TestNoExpiry_ReplyDuringPersist(t *testing.T) {
	t.Parallel()
	for range 100 {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Connect()
			r.Nodes[2].SetDelay(0, rig.RTT)
			if lock, err := r.TryLock(rig.WithTimeout(t, rig.RTT), "a", rig.PermanentJob...); err == nil {
				r.MustUnlock(lock)
			}
			r.RequireExecuted("a", 3)
		})
	}
}

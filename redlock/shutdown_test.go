package redlock_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Canceling workers and closing the manager at once leaves no key, whatever the workers were doing.
func TestClose_CanceledWorkers(t *testing.T) {
	for name, opts := range map[string][]redlock.LockOption{
		"generated": nil,
		"token":     {jobToken},
		"no expiry": {jobToken, redlock.WithNoExpiry()},
	} {
		for step := range 12 {
			t.Run(fmt.Sprint(name, "/", step), func(t *testing.T) {
				onBothTransports(t, 3, func(t *testing.T, r *rig) {
					r.connect()
					r.setRoundTrip(rtt)
					ctx, cancel := context.WithCancel(t.Context())
					var workers sync.WaitGroup
					for i := range 16 {
						workers.Go(func() {
							sleep(time.Duration(i) * rtt / 16)
							for ctx.Err() == nil {
								_ = r.Do(ctx, fmt.Sprint("job", i), func(ctx context.Context, _ *redlock.Lock) error {
									<-withTimeout(t, rtt).Done()
									return ctx.Err()
								}, opts...)
							}
						})
					}
					sleep(5*rtt + time.Duration(step)*rtt/2)
					cancel()
					require.NoError(t, r.Close(t.Context()))
					workers.Wait()
					for _, node := range r.nodes {
						if keys := node.Keys(); len(keys) > 0 {
							t.Errorf("keys after Close = %q, want none", keys)
						}
					}
				})
			})
		}
	}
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

// No single reset leaves a key without expiry, also if NodeTimeout disables retries.
func TestDo_NoExpiryReset(t *testing.T) {
	const scripts = 4 // acquire, persist, retire and release
	for k := 1; k <= scripts; k++ {
		for _, executed := range []bool{false, true} {
			test := func(t *testing.T, r *rig) {
				r.mustUnlock(r.mustLock(r.Manager, "a"))
				happened := resetAt(r.nodes[0], k, executed)
				ran := false
				_ = r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error {
					ran = true
					return nil
				}, jobToken, redlock.WithNoExpiry())
				if !happened() {
					t.Fatal("no connection was reset")
				}
				advance(time.Second)
				if r.nodes[0].Exists("a") && (ran || r.nodes[0].PTTL("a") <= 0) {
					t.Errorf("the key is left with the TTL %v", r.nodes[0].PTTL("a"))
				}
				advance(10 * time.Second) // the key of an acquire without a reply expires
			}
			t.Run(fmt.Sprint(k, "/", executed), func(t *testing.T) {
				onBothTransports(t, 1, test)
				bubble(t, 1, shortTimeout, test)
			})
		}
	}
}

// The repeated release of a lock without expiry never deletes the key of the token's next user.
func TestUnlock_NoExpiryNextUser(t *testing.T) {
	for k := 1; k <= 3; k++ {
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
				host := r.net.NewHost()
				host.Path(r.nodes[0]).SetDelay(50*time.Millisecond, 50*time.Millisecond)
				m := r.newManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: host.DialContext}}})
				lock := r.mustLock(m, "a", jobToken, redlock.WithNoExpiry())
				resetAt(r.nodes[0], k, true)
				released := make(chan error, 1)
				go func() { released <- lock.Unlock(t.Context()) }()
				for r.nodes[0].Exists("a") {
					sleep(time.Millisecond)
				}
				r.nodes[0].Set("a", "job", 0)
				require.NoError(t, <-released)
				advance(time.Minute)
				r.requireKeys("a", 1)
			})
		})
	}
}

// Close is quick and succeeds beside a hung node that was never sent an acquire.
func TestClose_HungNode(t *testing.T) {
	for name, connected := range map[string]bool{"before the handshake": false, "after it": true} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				if connected {
					r.mustUnlock(r.mustLock(r.Manager, "a"))
				}
				r.nodes[2].Pause()
				if connected {
					r.connect()
				} else {
					r.mustUnlock(r.mustLock(r.Manager, "a"))
					r.mustUnlock(r.mustLock(r.Manager, "a", jobToken))
				}
				start := time.Now()
				require.NoError(t, r.Close(t.Context()))
				require.Between(t, "elapsed time", time.Since(start), 0, 250*time.Millisecond)
				r.nodes[2].Resume()
				advance(time.Second)
				r.requireKeys("a", 0)
			})
		})
	}
}

// After a stall, Close does not report keys that are gone.
func TestClose_AfterStall(t *testing.T) {
	for _, stall := range []time.Duration{1500 * time.Millisecond, 7 * time.Second} {
		for name, opts := range map[string][]redlock.LockOption{"generated": nil, "token": {jobToken}} {
			t.Run(fmt.Sprint(stall, "/", name), func(t *testing.T) {
				onBothTransports(t, 3, func(t *testing.T, r *rig) {
					r.nodes[2].Deny("client|kill")
					r.connect()
					r.nodes[2].Pause()
					r.mustUnlock(r.mustLock(r.Manager, "a", append(opts, redlock.WithTTL(time.Minute))...))
					advance(stall)
					r.nodes[2].Resume()
					advance(7 * time.Second) // the keys of a token are collected
					r.requireKeys("a", 0)
					require.NoError(t, r.Close(t.Context()))
				})
			})
		}
	}
}

// Close reports the keys on a node that does not reply.
func TestClose_UnconfirmedKeys(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "a")
		r.nodes[2].Blackhole(true)
		require.ErrorIs(t, r.Close(t.Context()), context.DeadlineExceeded)
	})
}

// A deferred Close releases the locks and succeeds although its context is canceled.
func TestClose_CanceledContext(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "a")
		r.setRoundTrip(rtt)
		require.NoError(t, r.Close(canceledContext(t)))
		r.requireKeys("a", 0)
	})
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

// An outage that begins when a new lock's expiry is removed leaves no permanent key.
func TestDo_NoExpiryOutage(t *testing.T) {
	for name, fault := range map[string]func(n *fakeredis.Node) (heal func()){
		"lost replies": func(n *fakeredis.Node) func() { n.DropReplies(true); return func() { n.DropReplies(false) } },
		"stall":        func(n *fakeredis.Node) func() { n.Stall(true); return func() { n.Stall(false) } },
		"restart":      func(n *fakeredis.Node) func() { n.Kill(); return n.Start },
	} {
		for _, outage := range []time.Duration{time.Second, 3 * time.Second} {
			t.Run(fmt.Sprint(name, "/", outage), func(t *testing.T) {
				onBothTransports(t, 1, func(t *testing.T, r *rig) {
					n := r.nodes[0]
					r.connect()
					n.SetDelay(0, 10*time.Millisecond)
					var faults sync.WaitGroup
					faults.Go(func() {
						for n.PTTL("a") != -1 {
							sleep(time.Millisecond)
						}
						heal := fault(n)
						sleep(outage)
						heal()
					})
					err := r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error { return nil }, permanentJob...)
					faults.Wait()
					advance(20 * time.Second)
					if n.Exists("a") {
						t.Errorf("Do = %v, and the key remains with the TTL %v", err, n.PTTL("a"))
					}
				})
			})
		}
	}
}

// A call that is canceled while a distant server removes the expiry leaves no key.
func TestTryLock_NoExpiryCanceled(t *testing.T) {
	for _, delay := range []time.Duration{time.Millisecond, 150 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			onBothTransports(t, 1, func(t *testing.T, r *rig) {
				r.connect()
				r.nodes[0].SetDelay(0, delay)
				if _, err := r.TryLock(withTimeout(t, delay*3/2), "a", permanentJob...); err == nil || r.nodes[0].PTTL("a") > 0 {
					t.Fatalf("setup: TryLock = %v, and the key has the TTL %v", err, r.nodes[0].PTTL("a"))
				}
				advance(time.Second)
				r.requireKeys("a", 0)
			})
		})
	}
}

// The retries of a failed Unlock stop when the manager takes the lock over, and so spare its next user.
func TestUnlock_NoExpiryTakeover(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", permanentJob...)
		firstScript(r.nodes[0], fakeredis.Action{Reply: "-BUSY Redis is busy running a script\r\n"})
		if first.Unlock(t.Context()) == nil {
			t.Fatal("setup: Unlock succeeded")
		}
		r.mustUnlock(r.mustLock(r.Manager, "a", permanentJob...))
		next := r.mustLock(r.newManager(redlock.Config{}), "a", jobToken)
		advance(time.Second)
		r.mustUnlock(next)
	})
}

// The token's next user is kept out while a delayed release may still reach its key.
func TestUnlock_NoExpiryDelayed(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", permanentJob...)
		firstScript(r.nodes[0], fakeredis.Action{Delay: 2500 * time.Millisecond})
		_ = first.Unlock(t.Context())
		next := <-r.lockAsync(r.newManager(redlock.Config{}), "a", jobToken, redlock.WithTTL(time.Minute))
		advance(20 * time.Second)
		r.mustUnlock(next)
	})
}

// Close reports a key that an Unlock without a reply has left to expire.
func TestClose_RetiredKey(t *testing.T) {
	onClients(t, 1, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a", permanentJob...)
		firstScript(r.nodes[0], fakeredis.Action{DropReply: true})
		_ = lock.Unlock(t.Context())
		advance(6 * time.Second)
		if err := r.Close(t.Context()); err == nil || r.nodes[0].PTTL("a") <= 0 {
			t.Errorf("Close = %v, and the key has the TTL %v", err, r.nodes[0].PTTL("a"))
		}
	})
}

// A reset during Close leaves no key without expiry, and its release needs no permission for EVAL.
func TestClose_NoExpiryReset(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		r.nodes[0].Deny("eval")
		r.mustLock(r.Manager, "a", permanentJob...)
		resetAt(r.nodes[0], 1, false)
		require.NoError(t, r.Close(t.Context()))
		r.requireKeys("a", 0)
	})
}

// Unlock ends with its context even if it has to wait for room behind thousands of others.
func TestUnlock_Crowd(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		locks := make([]*redlock.Lock, 5000)
		for i := range locks {
			locks[i] = r.mustLock(r.Manager, fmt.Sprint("job", i))
		}
		r.nodes[0].Pause()
		start := time.Now()
		ctx := withTimeout(t, 200*time.Millisecond)
		var callers sync.WaitGroup
		for _, lock := range locks {
			callers.Go(func() { _ = lock.Unlock(ctx) })
		}
		callers.Wait()
		require.Between(t, "elapsed time", time.Since(start), 0, 450*time.Millisecond)
	})
}

// Successive uses of a token do not leave keys without expiry that add up to a majority.
func TestUnlock_NoExpiryLeftovers(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", permanentJob...)
		r.nodes[0].Kill()
		advance(time.Second)
		r.mustUnlock(first)
		second := r.mustLock(r.Manager, "a", permanentJob...)
		r.nodes[1].Kill()
		advance(time.Second)
		if second.Unlock(t.Context()) == nil {
			t.Error("Unlock succeeded although two nodes have the key")
		}
		r.nodes[0].Start()
		r.nodes[1].Start()
		advance(10 * time.Second)
		r.requireKeys("a", 0)
	})
}

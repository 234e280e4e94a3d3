package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Close releases all locks and its own connections, and leaves the user's clients open. Later calls
// return ErrClosed.
func TestClose_ReleasesEverything(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(0, 0, 0)
		resumed, err := r.Resume(t.Context(), "a", "mine")
		require.NoError(t, err)
		lock := r.MustLock(r.Manager, "b")
		for range 2 {
			require.NoError(t, r.Close(t.Context()))
		}
		r.RequireKeys("a", 0)
		r.RequireKeys("b", 0)
		errs := callAll(t.Context(), r.Manager)
		_, errs["IsHeld"] = lock.IsHeld(t.Context())
		errs["Extend"], errs["Unlock"] = lock.Extend(t.Context(), 0), lock.Unlock(t.Context())
		for name, err := range errs {
			if !errors.Is(err, redlock.ErrClosed) {
				t.Errorf("%s = %v, want ErrClosed", name, err)
			}
		}
		require.Equal(t, "Err", lock.Err(), redlock.ErrReleased)
		require.Equal(t, "resumed.Err", resumed.Err(), redlock.ErrReleased)
		if r.Clients == nil {
			require.Equal(t, "connections", len(r.Nodes[0].Conns()), 0)
		}
		for _, client := range r.Clients {
			require.NoError(t, client.Ping(t.Context()).Err())
		}
	})
}

// Close ends the calls in progress with ErrClosed, and leaves none of their keys.
func TestClose_CallsInProgress(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "held")
		r.Nodes[0].Set("taken", "somebody", 0)
		r.Nodes[1].Set("taken", "somebody", 0)
		rig.Each(r.Nodes[:2], func(node *fakeredis.Node) { node.SetDelay(0, 50*time.Millisecond) })
		calls := map[string]func(ctx context.Context) error{
			"TryLock": func(ctx context.Context) error { _, err := r.TryLock(ctx, "a"); return err },
			"Lock":    func(ctx context.Context) error { _, err := r.Lock(ctx, "taken"); return err },
			"Do": func(ctx context.Context) error {
				return r.Do(ctx, "b", func(ctx context.Context, _ *redlock.Lock) error { <-ctx.Done(); return nil })
			},
			"Extend":  func(ctx context.Context) error { return lock.Extend(ctx, 0) },
			"Inspect": func(ctx context.Context) error { _, err := r.Inspect(ctx, "a"); return err },
		}
		ctx := rig.WithTimeout(t, time.Minute)
		var ended sync.WaitGroup
		for name, call := range calls {
			ended.Go(func() {
				if err := call(ctx); !errors.Is(err, redlock.ErrClosed) {
					t.Errorf("%s = %v, want ErrClosed", name, err)
				}
			})
		}
		faketime.Advance(20 * time.Millisecond)
		require.NoError(t, r.Close(t.Context()))
		ended.Wait()
		for _, resource := range []string{"a", "b", "held"} {
			r.RequireKeys(resource, 0)
		}
	})
}

// Close waits for a silent node until its deadline and then names it. A second Close waits for the
// first.
func TestClose_Deadline(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		r.Nodes[0].Pause()
		start := time.Now()
		second := make(chan time.Duration, 1)
		go func() {
			faketime.Sleep(time.Millisecond)
			if err := r.Close(context.Background()); err != nil {
				t.Errorf("the second Close = %v, want nil", err)
			}
			second <- time.Since(start)
		}()
		err := r.Close(rig.WithTimeout(t, time.Second))
		took := time.Since(start)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "10.0.0.1:6379")
		require.Between(t, "duration of the first Close", took, time.Second, 1500*time.Millisecond)
		rig.RequireAtLeast(t, "duration of the second Close", <-second, took)
	})
}

// With a canceled context, Close still sends the releases that wait behind another command.
func TestClose_CanceledBehindCommand(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(0, 50*time.Millisecond) })
		asking := make(chan struct{}) // the releases wait behind this
		go func() { defer close(asking); _, _ = r.IsLocked(context.Background(), "a") }()
		synctest.Wait()
		_ = r.Close(rig.CanceledContext(t))
		<-asking
		faketime.Advance(time.Second)
		r.RequireKeys("a", 0)
	})
}

// Close does not wait beyond its deadline for a function of the user's.
func TestClose_BlockedUserCode(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(0)
		done := make(chan struct{})
		ping := func(n redlock.Node) *redlock.Manager {
			n.Host = "10.0.0.1"
			m := r.NewManager(redlock.Config{Nodes: []redlock.Node{n}})
			_ = m.Ping(t.Context())
			return m
		}
		for name, use := range map[string]func() *redlock.Manager{
			"Credentials": func() *redlock.Manager {
				return ping(redlock.Node{Credentials: func(context.Context) (string, string, error) { <-done; return "", "", nil }})
			},
			"a Dialer": func() *redlock.Manager {
				dial := func(context.Context, string, string) (net.Conn, error) { <-done; return nil, io.EOF }
				return ping(redlock.Node{Dialer: dial})
			},
			"a pause": func() *redlock.Manager {
				m := r.NewManager(redlock.Config{})
				go func() {
					_, _ = m.Lock(t.Context(), "a", redlock.WithBackoff(func(int) time.Duration { <-done; return 0 }))
				}()
				return m
			},
			"a hook": func() *redlock.Manager {
				m := r.NewManager(redlock.Config{}, redlock.WithHooks(redlock.Hooks{Lost: func(redlock.LockEvent) { <-done }}))
				r.MustLock(m, "b", redlock.WithTTL(time.Second))
				faketime.Advance(2 * time.Second)
				return m
			},
		} {
			m := use()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			start := time.Now()
			if err := m.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > time.Second {
				t.Errorf("%s: Close = %v after %v, want DeadlineExceeded within 1s", name, err, time.Since(start))
			}
			cancel()
		}
		close(done)
		synctest.Wait()
	})
}

// Without a deadline, Close takes at most 2s and names the nodes that did not confirm.
func TestClose_NoDeadline(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(r *rig.Rig){
		"killed":        func(r *rig.Rig) { r.Nodes[0].Kill() },
		"paused":        func(r *rig.Rig) { r.Nodes[0].Pause() },
		"client closed": func(r *rig.Rig) { _ = r.Clients[0].Close() },
	} {
		for _, opts := range [][]redlock.LockOption{nil, {redlock.WithNoExpiry()}} {
			t.Run(fmt.Sprintf("%s, no expiry %v", name, opts != nil), func(t *testing.T) {
				rig.OnClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
					if name != "client closed" {
						r.Manager = r.NewManager(redlock.Config{})
					}
					r.MustLock(r.Manager, "a", opts...)
					fault(r)
					faketime.Advance(time.Second)
					ctx, cancel := context.WithCancel(t.Context()) // without a deadline
					defer time.AfterFunc(time.Minute, cancel).Stop()
					start := time.Now()
					err := r.Close(ctx)
					require.Between(t, "elapsed time", time.Since(start), 0, 2*time.Second)
					require.ErrorContains(t, err, rig.NodeAddress(0))
					require.Equal(t, "the error names a healthy node", strings.Contains(err.Error(), rig.NodeAddress(1)), false)
				})
			})
		}
	}
}

// Close does not wait for an Extend that has panicked.
func TestClose_AfterPanic(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		defer func() {
			if recover() == nil {
				t.Error("Extend accepted a nil context, want a panic")
			}
			require.NoError(t, r.Close(t.Context()))
		}()
		var none context.Context
		_ = lock.Extend(none, 0)
	})
}

// Close waits for a batched release behind a stalled write.
func TestClose_StalledBatch(t *testing.T) {
	t.Parallel()
	withBatches(t, nil, func(t *testing.T, r *batchRig) {
		lock := r.MustLock(r.Manager, "a")
		r.SetRoundTrip(rig.RTT)
		go r.Ping(t.Context()) // with that in flight the links' writers stall, and no call that Close waits for
		synctest.Wait()
		time.AfterFunc(time.Second/2, r.holdWrites())
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		require.NoError(t, r.Close(t.Context()))
		r.RequireKeys("a", 0)
	})
}

// Close does not release a lock that is detached at the same moment.
func TestClose_RacingDetach(t *testing.T) {
	t.Parallel()
	for range 5 {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Connect()
			var locks []*redlock.Lock
			for i := range 100 {
				locks = append(locks, r.MustLock(r.Manager, fmt.Sprint("a", i)))
			}
			done := make(chan struct{})
			var detached []*redlock.Lock
			go func() {
				defer close(done)
				for _, l := range locks {
					if l.Detach() == nil {
						detached = append(detached, l)
					}
				}
			}()
			require.NoError(t, r.Close(t.Context()))
			<-done
			synctest.Wait()
			for _, l := range detached {
				r.RequireKeys(l.Resource(), 3)
			}
		})
		if t.Failed() {
			return
		}
	}
}

// Close does not release an expired lock whose timer has not fired yet.
func TestClose_RacingExpiry(t *testing.T) {
	t.Parallel()
	for range 5 {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			old := r.MustLock(r.Manager, "a", redlock.WithTTL(2*time.Second))
			successor := resumeElsewhere(r, old)
			faketime.Sleep(time.Until(old.Until())) // its timer is due at this moment, too
			require.NoError(t, r.Close(t.Context()))
			require.ErrorIs(t, old.Err(), redlock.ErrExpired)
			r.RequireKeys("a", 3)
			require.NoError(t, successor.Err())
		})
		if t.Failed() {
			return
		}
	}
}

// Close succeeds after a token was used twice on a node that denies CLIENT KILL.
func TestClose_ReusedToken(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[2].Deny("client|kill")
		r.Connect()
		r.Nodes[2].Pause()
		r.MustUnlock(r.MustLock(r.Manager, "b"))
		faketime.Advance(6 * time.Second) // the connection is given up
		r.Nodes[2].Resume()
		faketime.Advance(2 * time.Second)
		r.Connect()
		faketime.Advance(12 * time.Second) // what was sent on it has expired
		r.Nodes[2].SetDelay(5*time.Millisecond, 5*time.Millisecond)
		for range 2 {
			r.MustUnlock(r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute)))
		}
		require.NoError(t, r.Close(t.Context()))
	})
}

// Silent Sentinels do not make a Close with a canceled context fail.
func TestClose_SilentSentinels(t *testing.T) {
	t.Parallel()
	rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
		requireMaster(r, 0)
		for _, f := range fakes {
			f.Pause()
		}
		faketime.Advance(1050 * time.Millisecond) // a query is in flight
		require.NoError(t, r.Close(rig.CanceledContext(t)))
	})
}

// Close releases a key whose previous command is still in flight.
func TestClose_TokenBehindCommand(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		l := r.MustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(2*time.Second))
		r.SetRoundTrip(150 * time.Millisecond)
		go r.IsLocked(t.Context(), l.Resource())
		faketime.Sleep(time.Millisecond)
		require.NoError(t, r.Close(context.Background()))
		r.RequireKeys("a", 0)
	})
}

// Canceling workers and closing the manager at once leaves no key, whatever the workers were doing.
func TestClose_CanceledWorkers(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{
		"generated": nil,
		"token":     {rig.JobToken},
		"no expiry": rig.PermanentJob,
	} {
		for step := range 12 {
			t.Run(fmt.Sprint(name, "/", step), func(t *testing.T) {
				rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
					r.Connect()
					r.SetRoundTrip(rig.RTT)
					ctx, cancel := context.WithCancel(t.Context())
					var jobs atomic.Int64
					job := func(ctx context.Context, _ *redlock.Lock) error {
						jobs.Add(1)
						faketime.Sleep(rig.RTT)
						return ctx.Err()
					}
					var workers sync.WaitGroup
					for i := range 16 {
						workers.Go(func() {
							faketime.Sleep(time.Duration(i) * rig.RTT / 16)
							for ctx.Err() == nil {
								if err := r.Do(ctx, fmt.Sprint("job", i), job, opts...); err != nil && ctx.Err() == nil {
									t.Errorf("Do = %v before the cancellation, want nil", err)
									return
								}
							}
						})
					}
					faketime.Sleep(5*rig.RTT + time.Duration(step)*rig.RTT/2)
					cancel()
					require.NoError(t, r.Close(t.Context()))
					workers.Wait()
					rig.RequireAtLeast(t, "jobs", jobs.Load(), 1)
					for _, node := range r.Nodes {
						if keys := node.Keys(); len(keys) > 0 {
							t.Errorf("keys after Close = %q, want none", keys)
						}
					}
				})
			})
		}
	}
}

// Close is quick and succeeds beside a hung node that was never sent an acquire.
func TestClose_HungNode(t *testing.T) {
	t.Parallel()
	for name, connected := range map[string]bool{"before the handshake": false, "after it": true} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				if connected {
					r.MustUnlock(r.MustLock(r.Manager, "a"))
				}
				r.Nodes[2].Pause()
				if connected {
					r.Connect()
				} else {
					r.MustUnlock(r.MustLock(r.Manager, "a"))
					r.MustUnlock(r.MustLock(r.Manager, "a", rig.JobToken))
				}
				start := time.Now()
				require.NoError(t, r.Close(t.Context()))
				require.Between(t, "elapsed time", time.Since(start), 0, 250*time.Millisecond)
				r.Nodes[2].Resume()
				faketime.Advance(time.Second)
				r.RequireKeys("a", 0)
			})
		})
	}
}

// After a stall, Close does not report keys that are gone.
func TestClose_AfterStall(t *testing.T) {
	t.Parallel()
	for _, stall := range []time.Duration{1500 * time.Millisecond, 7 * time.Second} {
		for name, opts := range map[string][]redlock.LockOption{"generated": nil, "token": {rig.JobToken}} {
			t.Run(fmt.Sprint(stall, "/", name), func(t *testing.T) {
				rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
					r.Nodes[2].Deny("client|kill")
					r.Connect()
					r.Nodes[2].Pause()
					r.MustUnlock(r.MustLock(r.Manager, "a", append(opts, redlock.WithTTL(time.Minute))...))
					faketime.Advance(stall)
					r.Nodes[2].Resume()
					faketime.Advance(7 * time.Second) // the keys of a token are collected
					r.RequireKeys("a", 0)
					require.NoError(t, r.Close(t.Context()))
				})
			})
		}
	}
}

// Close reports the keys on a node that does not reply.
func TestClose_UnconfirmedKeys(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		r.Nodes[2].Blackhole(true)
		require.ErrorIs(t, r.Close(t.Context()), context.DeadlineExceeded)
	})
}

// A deferred Close releases the locks and succeeds although its context is canceled.
func TestClose_CanceledContext(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		r.SetRoundTrip(rig.RTT)
		require.NoError(t, r.Close(rig.CanceledContext(t)))
		r.RequireKeys("a", 0)
	})
}

// Close reports a key that an Unlock without a reply has left to expire.
func TestClose_RetiredKey(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", rig.PermanentJob...)
		firstScript(r.Nodes[0], fakeredis.Action{DropReply: true})
		_ = lock.Unlock(t.Context())
		faketime.Advance(6 * time.Second)
		if err := r.Close(t.Context()); err == nil || r.Nodes[0].PTTL("a") <= 0 {
			t.Errorf("Close = %v, and the key has the TTL %v", err, r.Nodes[0].PTTL("a"))
		}
	})
}

// A reset during Close leaves no key without expiry, and its release needs no permission for EVAL.
func TestClose_NoExpiryReset(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Deny("eval")
		r.MustLock(r.Manager, "a", rig.PermanentJob...)
		resetAt(r.Nodes[0], 1, false)
		require.NoError(t, r.Close(t.Context()))
		r.RequireKeys("a", 0)
	})
}

// Close names the nodes on which a caller-chosen token may have left a key.
func TestClose_AbandonedKeys(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		rig.Each(r.Nodes[:2], (*fakeredis.Node).Pause)
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("job"), redlock.WithTTL(time.Hour))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		faketime.Advance(5 * time.Second)
		rig.Each(r.Nodes[:2], (*fakeredis.Node).Resume)
		faketime.Advance(5 * time.Second)
		r.RequireKeys("a", 2)
		if err := r.Close(t.Context()); !strings.HasSuffix(fmt.Sprint(err), rig.NodeAddress(0)+", "+rig.NodeAddress(1)) {
			t.Errorf("Close = %v, want an error that ends with the two nodes", err)
		}
	})
}

// Close reports a node on which an earlier acquire with the same token may still execute.
func TestClose_DelayedAcquire(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Deny("client|kill")
		r.Connect()
		rig.Each(r.Nodes, (*fakeredis.Node).DropConnections)
		r.MustUnlock(r.MustLock(r.Manager, "a", rig.JobToken))
		require.ErrorContains(t, r.Close(t.Context()), "unconfirmed", rig.NodeAddress(0))
	})
}

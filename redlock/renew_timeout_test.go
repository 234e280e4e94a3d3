package redlock_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const (
	specTimeout   = 50 * time.Millisecond // the longest that the Redlock specification suggests
	slowRoundTrip = 80 * time.Millisecond
)

var withSpecTimeout = redlock.Config{NodeTimeout: specTimeout}

// onRenewedLock runs f with a renewed lock under specTimeout, on one node and on three, and on both transports.
func onRenewedLock(t *testing.T, f func(t *testing.T, r *rig.Rig, lock *redlock.Lock)) {
	t.Helper()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " nodes"), func(t *testing.T) {
			rig.OnBothTransportsWith(t, n, withSpecTimeout, func(t *testing.T, r *rig.Rig) {
				f(t, r, r.MustLock(r.Manager, "a", redlock.WithAutoRenew()))
			})
		})
	}
}

// delayRenewal makes the nodes answer each command for "a" after d, and returns when the next renewal is sent.
func delayRenewal(r *rig.Rig, d time.Duration) {
	r.T.Helper()
	sent, noteSent := context.WithCancel(r.T.Context())
	defer noteSent()
	rig.Each(r.Nodes, func(n *fakeredis.Node) {
		n.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.Contains(c.Args, "a") {
				noteSent()
				a.Delay = d
			}
			return a
		})
	})
	require.Receive(r.T, "a renewal", sent.Done())
}

// Replies that outlast NodeTimeout fail calls, and still renew a lock.
func TestRenew_SlowReplies(t *testing.T) {
	t.Parallel()
	onRenewedLock(t, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		r.SetRoundTrip(slowRoundTrip)
		for range 30 {
			faketime.Advance(time.Second)
			start := time.Now()
			_, err := lock.IsHeld(t.Context())
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.Equal(t, "duration of IsHeld", time.Since(start), specTimeout)
		}
		require.NoError(t, lock.Err())
	})
}

// Replies of 1.5s make a lock expire despite a longer TTL. It survives them with the settings of the manual.
func TestRenew_CongestedNetwork(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{TTL: 30 * time.Second}, func(t *testing.T, r *rig.Rig) {
		advised := r.NewManager(redlock.Config{
			TTL: 30 * time.Second, NodeTimeout: 2 * time.Second,
			Nodes: []redlock.Node{{Host: rig.NodeHost(0), ConnectTimeout: 10 * time.Second}},
		})
		longerTTLOnly := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		lock := r.MustLock(advised, "b", redlock.WithAutoRenew())
		r.SetRoundTrip(1500 * time.Millisecond)
		faketime.Advance(2 * time.Minute)
		require.ErrorIs(t, longerTTLOnly.Err(), redlock.ErrExpired)
		r.Nodes[0].KillClients() // it must also be able to connect again
		faketime.Advance(2 * time.Minute)
		require.NoError(t, lock.Err())
	})
}

// A renewal waits for a slow node whose vote it needs because of another node's fault.
func TestRenew_SlowDecidingNode(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"down":     (*fakeredis.Node).Kill,
		"lost key": (*fakeredis.Node).FlushAll,
		"errors":   func(n *fakeredis.Node) { n.FailWith("evalsha", "OOM command not allowed") },
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransportsWith(t, 3, withSpecTimeout, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
				fault(r.Nodes[0])
				r.Nodes[1].SetDelay(0, slowRoundTrip)
				faketime.Advance(3 * lock.TTL())
				require.NoError(t, lock.Err())
			})
		})
	}
}

// A renewal that has failed on one node is retried in time, even if a silent node's connection outlives the lock.
func TestRenew_RetryBesideSilentNode(t *testing.T) {
	t.Parallel()
	for _, cfg := range []redlock.Config{{TTL: time.Second, NodeTimeout: specTimeout}, {NodeTimeout: 2 * time.Second}} {
		t.Run(cfg.NodeTimeout.String(), func(t *testing.T) {
			rig.OnBothTransportsWith(t, 3, cfg, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
				require.NoError(t, lock.Extend(t.Context(), 0)) // the next renewal is due in about a third of the TTL
				faketime.Advance(lock.TTL() / 4)
				r.Nodes[0].Pause()
				r.Nodes[1].FailWith("evalsha", "OOM command not allowed")
				faketime.Advance(lock.TTL() / 10)
				r.Nodes[1].FailWith("evalsha", "")
				faketime.Advance(3 * lock.TTL())
				require.NoError(t, lock.Err())
			})
		})
	}
}

// The validity from a late reply counts from before the request.
func TestRenew_LateReplyValidity(t *testing.T) {
	t.Parallel()
	onRenewedLock(t, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		validity := lock.Remaining()
		delayRenewal(r, slowRoundTrip)
		faketime.Advance(slowRoundTrip)
		require.Equal(t, "Remaining", lock.Remaining(), validity-slowRoundTrip)
	})
}

// A reply that arrives after the validity has ended does not revive a lock.
func TestRenew_ReplyAfterExpiry(t *testing.T) {
	t.Parallel()
	rig.OnBothTransportsWith(t, 1, withSpecTimeout, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew(), redlock.WithTTL(900*time.Millisecond))
		r.MustExtend(lock, time.Second) // the next renewal is due after about 300ms
		until := lock.Until()
		r.Nodes[0].SetDelay(0, 800*time.Millisecond)
		faketime.Advance(1150 * time.Millisecond)
		r.RequireKeys("a", 1) // the renewal has extended it
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
		require.Equal(t, "Until", lock.Until(), until)
	})
}

// A renewal on silent nodes delays only an extension, and only until it is NodeTimeout old.
func TestRenew_WaitingCall(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		call  func(*redlock.Lock, context.Context) error
		waits bool
	}{
		"Extend":   {func(l *redlock.Lock, ctx context.Context) error { return l.Extend(ctx, 0) }, true},
		"ExtendBy": {func(l *redlock.Lock, ctx context.Context) error { return l.ExtendBy(ctx, time.Second) }, true},
		"Unlock":   {(*redlock.Lock).Unlock, false},
		"IsHeld": {func(l *redlock.Lock, ctx context.Context) error {
			_, err := l.IsHeld(ctx)
			return err
		}, false},
	} {
		for _, age := range []time.Duration{10 * time.Millisecond, 60 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " after ", age), func(t *testing.T) {
				onRenewedLock(t, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
					delayRenewal(r, 5*time.Second)
					faketime.Advance(age)
					want := specTimeout
					if c.waits {
						want += max(specTimeout-age, 0)
					}
					start := time.Now()
					require.ErrorIs(t, c.call(lock, t.Context()), redlock.ErrNoQuorum)
					require.Equal(t, "elapsed time", time.Since(start), want)
				})
			})
		}
	}
}

// A lock expires on time while its renewal waits for silent nodes.
func TestRenew_SilentNodes(t *testing.T) {
	t.Parallel()
	onRenewedLock(t, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		until := lock.Until()
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		requirelock.Ended(t, lock, redlock.ErrExpired)
		require.Equal(t, "delay of Done after Until", time.Since(until), 0)
	})
}

// A lock survives the silent loss of its connections if its TTL is at least 3s, and ten times NodeTimeout.
func TestRenew_DeadConnectionWithTimeout(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{specTimeout, 300 * time.Millisecond, time.Second} {
		cfg := redlock.Config{NodeTimeout: timeout, TTL: max(3*time.Second, 10*timeout)}
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprint(timeout, " on ", n), func(t *testing.T) {
				rig.OnBothTransportsWith(t, n, cfg, func(t *testing.T, r *rig.Rig) {
					lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
					rig.Each(r.Nodes, (*fakeredis.Node).DropConnections)
					faketime.Advance(3 * lock.TTL())
					requirelock.Held(t, lock)
				})
			})
		}
	}
}

// Once a majority has replied, a silent node delays a repair only for NodeTimeout.
func TestRenew_RepairAfterTimeout(t *testing.T) {
	t.Parallel()
	rig.OnBothTransportsWith(t, 3, withSpecTimeout, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		faketime.Advance(10 * time.Second) // a repair would wait for a node that has just connected
		r.LockOnBareMajority(redlock.WithAutoRenew())
		r.Nodes[0].Pause()
		delayRenewal(r, 0)
		faketime.Advance(specTimeout - 1)
		r.RequireKeys("a", 2)
		faketime.Advance(1)
		r.RequireKeys("a", 3)
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// The validity starts before the first request. It is the TTL that was sent, less clock drift and
// Margin.
func TestLease_Until(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{DriftFactor: 0.1, Margin: 50 * time.Millisecond}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(0, 50*time.Millisecond) })
		const ttl = 1501 * time.Millisecond
		start := time.Now()
		lock := r.MustLock(r.Manager, "a", redlock.WithTTL(ttl-time.Millisecond+1))
		require.Equal(t, "TTL on the node", r.Nodes[0].PTTL("a")+time.Since(start), ttl)
		require.Equal(t, "TTL", lock.TTL(), ttl)
		require.Equal(t, "validity", lock.Until().Sub(start), ttl-ttl/10-52*time.Millisecond)
	})
}

// A local timer ends the lock at Until, without I/O and before its keys expire.
func TestLease_Expiry(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		ctx := lock.Context(t.Context())
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.Blackhole(true) })
		until := lock.Until()
		require.Equal(t, "Valid", lock.Valid(), true)
		require.Equal(t, "Remaining", lock.Remaining(), time.Until(until))
		require.NoError(t, errors.Join(lock.Err(), ctx.Err()))

		select {
		case <-lock.Done():
		case <-time.After(time.Hour):
		}
		require.Equal(t, "delay of Done after Until", time.Since(until), 0)
		requirelock.Ended(t, lock, redlock.ErrExpired)
		require.Receive(t, "the end of the lock's context", ctx.Done())
		require.ErrorIs(t, context.Cause(ctx), redlock.ErrExpired)
		r.RequireKeys("a", 3) // so nobody else can have the lock yet
	})
}

// A nil or zero lock, as a mock returns it, behaves like one that has ended.
func TestLease_ZeroLock(t *testing.T) {
	t.Parallel()
	for name, lock := range map[string]*redlock.Lock{"nil": nil, "zero": {}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				ctx := t.Context()
				held, isHeldErr := lock.IsHeld(ctx)
				for method, err := range map[string]error{
					"Err": lock.Err(), "Unlock": lock.Unlock(ctx), "Detach": lock.Detach(), "IsHeld": isHeldErr,
					"Extend": lock.Extend(ctx, 0), "ExtendBy": lock.ExtendBy(ctx, time.Second),
					"Context":        context.Cause(lock.Context(ctx)),
					"Manager.Unlock": r.Unlock(ctx, lock), "Manager.Extend": r.Extend(ctx, lock, 0),
				} {
					if !errors.Is(err, redlock.ErrNotHeld) {
						t.Errorf("%s = %v, want ErrNotHeld", method, err)
					}
				}
				<-lock.Done()
				got := fmt.Sprintln(held, lock.Valid(), lock.Remaining(), lock.TTL(), lock.Until().IsZero(), lock.Fence(),
					lock.Carry(), lock.Resource()+lock.Token() == "", strings.Contains(fmt.Sprint(lock), "PANIC"))
				if want := "false false 0s 0s true 0 <nil> true false\n"; got != want {
					t.Errorf("accessors = %q, want %q", got, want)
				}
			})
		})
	}
}

// WithMaxHold ends a lock on time, however it is extended.
func TestLease_MaxHold(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{TTL: 10 * time.Second}, map[string][]redlock.LockOption{
		"by its holder": nil, "by renewal": {redlock.WithAutoRenew()},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		start := time.Now()
		lock := r.MustLock(r.Manager, "a", append(opts, redlock.WithMaxHold(15*time.Second))...)
		for range 3 {
			faketime.Advance(4 * time.Second)
			if err := lock.Extend(t.Context(), 0); opts == nil && err != nil {
				t.Fatalf("Extend = %v, want nil", err)
			}
		}
		require.Receive(t, "the end of the lock", lock.Done())
		require.Equal(t, "time held", time.Since(start), 15*time.Second)
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
		faketime.Advance(rig.RTT)
		r.RequireKeys("a", 0) // the last extension has made them outlast the limit
	})
}

// An expired lock is never released, because another process may have resumed it.
func TestLease_ExpiredIsNotReleased(t *testing.T) {
	t.Parallel()
	for name, release := range map[string]func(r *rig.Rig, old *redlock.Lock) error{
		"by its timer": func(_ *rig.Rig, old *redlock.Lock) error { return old.Err() },
		"by an Unlock": func(r *rig.Rig, old *redlock.Lock) error { return old.Unlock(r.T.Context()) },
		"by Close":     func(r *rig.Rig, old *redlock.Lock) error { return errors.Join(r.Close(r.T.Context()), old.Err()) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				old := r.MustLock(r.Manager, "a", redlock.WithTTL(2*time.Second))
				successor := resumeElsewhere(r, old)
				faketime.Advance(3 * time.Second)
				require.ErrorIs(t, release(r, old), redlock.ErrExpired)
				requireStaysHeld(r, successor)
			})
		})
	}
}

// The validity runs down with the clock.
func TestLease_Remaining(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		before := lock.Remaining()
		faketime.Advance(3 * time.Second)
		require.Equal(t, "Remaining", lock.Remaining(), before-3*time.Second)
	})
}

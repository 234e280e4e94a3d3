package redlock_test

import (
	"context"
	"errors"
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

// Extend makes the lock last for the given TTL from now, or for its own TTL if that is 0.
func TestExtend_ResetsTTL(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		faketime.Advance(6 * time.Second)
		require.NoError(t, lock.Extend(t.Context(), 0))
		require.Equal(t, "Remaining", lock.Remaining(), 10*time.Second-102*time.Millisecond)
		require.NoError(t, lock.Extend(t.Context(), time.Minute))
		synctest.Wait()
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			require.Equal(t, "PTTL", node.PTTL("a"), time.Minute)
			require.Equal(t, "TTL", lock.TTL(), 10*time.Second)
		})
		faketime.Advance(lock.Remaining())
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
	})
}

// Extend never shortens a lock, even if a node executes it after a longer extension.
func TestExtend_NeverShortens(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		until := lock.Until()
		require.NoError(t, lock.Extend(t.Context(), time.Second))
		require.Equal(t, "change of Until", lock.Until().Sub(until), 0)
		late := make(chan struct{})
		r.Nodes[0].OnCommand(rig.When("EVAL", fakeredis.Action{Until: late}))
		require.ErrorIs(t, lock.Extend(t.Context(), 20*time.Second), redlock.ErrNoQuorum)
		r.Nodes[0].OnCommand(nil)
		successor, err := r.NewManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token())
		require.NoError(t, err)
		require.NoError(t, successor.Extend(t.Context(), time.Minute))
		close(late)
		synctest.Wait()
		require.Between(t, "PTTL", r.Nodes[0].PTTL("a"), 59*time.Second, time.Minute)
	})
}

// An extension with a shorter TTL leaves the key's TTL unchanged.
func TestExtend_KeepsLongerTTL(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		faketime.Advance(100 * time.Microsecond) // the PTTL command drops this fraction, and so must not be written back
		want := r.Nodes[0].PTTL("a")
		before := r.CommandCount()
		require.NoError(t, lock.Extend(t.Context(), time.Second))
		rig.RequireAtLeast(t, "commands of Extend", r.CommandCount()-before, 1)
		if got := r.Nodes[0].PTTL("a"); got != want {
			t.Errorf("PTTL = %v, want %v", got, want)
		}
	})
}

// If a node has missed a long extension, a later one makes its key outlast the lock, and adds no validity for that.
func TestExtend_CoversExtraTime(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{
		"plain":   nil,
		"renewed": {redlock.WithAutoRenew()}, // but the calls put off every renewal
		"reader":  {redlock.WithShared()},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", opts...)
				behind := r.Nodes[2]
				behind.FailWith("evalsha", "LOADING Redis is loading the dataset in memory")
				r.MustExtend(lock, time.Hour)
				behind.FailWith("evalsha", "")
				require.Between(t, "PTTL of the node that missed it", behind.PTTL("a"), time.Second, 2*lock.TTL())

				until := lock.Until()
				for range 20 {
					require.NoError(t, lock.Extend(t.Context(), 0))
					faketime.Advance(time.Second)
					require.Between(t, "PTTL", behind.PTTL("a"), lock.Remaining(), time.Hour)
				}
				require.Equal(t, "change of Until", lock.Until().Sub(until), 0)

				r.MustExtend(lock, 2*time.Hour) // its own TTL is the longer one
				requireNeverShorter(r, lock, 0)
			})
		})
	}
}

// The TTL that covers the extra time stays within the restart guard, although it is rounded up.
func TestExtend_ExtraTimeAtGuard(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{RestartGuard: 16 * time.Second, DriftFactor: 0.3} // these round to 16.001s
	rig.Bubble(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		lock := r.MustLock(r.Manager, "a")
		r.MustExtend(lock, cfg.RestartGuard)
		require.NoError(t, lock.Extend(t.Context(), 0))
	})
}

// Extend of a lock that has expired or was released fails without a request.
func TestExtend_EndedLock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig.Rig) {
		expired, released := r.MustLock(r.Manager, "a"), r.MustLock(r.Manager, "b")
		r.MustUnlock(released)
		faketime.Advance(5 * time.Second)
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		_, asked := expired.IsHeld(t.Context())
		for _, err := range []error{expired.Extend(t.Context(), 0), expired.ExtendBy(t.Context(), 1), asked} {
			require.ErrorIs(t, err, redlock.ErrExpired)
		}
		require.ErrorIs(t, released.Extend(t.Context(), 0), redlock.ErrReleased)
		require.Equal(t, "elapsed time", time.Since(start), 0)
	})
}

// Replies that arrive after the lock has expired do not revive it.
func TestExtend_LateReplies(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Second, NodeTimeout: 5 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		faketime.Advance(900 * time.Millisecond)
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(0, 200*time.Millisecond) })
		end := lock.Until()
		err := lock.Extend(t.Context(), time.Minute)
		if !errors.Is(err, redlock.ErrNoQuorum) && !errors.Is(err, redlock.ErrExpired) {
			t.Errorf("Extend = %v, want ErrNoQuorum or ErrExpired", err)
		}
		if late := time.Since(end); late > 0 {
			t.Errorf("Extend returned %v after the lock expired, want no later", late)
		}
		faketime.Advance(time.Second)
		require.Equal(t, "Valid", lock.Valid(), false)
	})
}

// Without a quorum, Extend neither changes the lock nor repairs a key.
func TestExtend_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{TTL: 10 * time.Second}, map[string]func(*rig.Rig) *redlock.Lock{
		"lost key":      func(r *rig.Rig) *redlock.Lock { return r.MustLock(r.Manager, "a") },
		"never granted": func(r *rig.Rig) *redlock.Lock { return r.LockOnBareMajority() },
	}, func(t *testing.T, r *rig.Rig, acquire func(*rig.Rig) *redlock.Lock) {
		lock := acquire(r)
		until := lock.Until()
		rig.Each(r.Nodes[:2], (*fakeredis.Node).Pause)
		r.Nodes[2].FlushAll()
		require.ErrorIs(t, lock.Extend(t.Context(), time.Minute), redlock.ErrNoQuorum)
		require.Equal(t, "change of Until", lock.Until().Sub(until), 0)
		require.NoError(t, lock.Err())
		synctest.Wait()
		require.Equal(t, "EXISTS a on node 2", r.Nodes[2].Exists("a"), false)
	})
}

// Extend and IsHeld end a lock that a majority no longer has, and restore none of its keys.
func TestExtend_Lost(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*redlock.Lock, context.Context) error{
		"Extend": func(l *redlock.Lock, ctx context.Context) error { return l.Extend(ctx, 0) },
		"IsHeld": func(l *redlock.Lock, ctx context.Context) error { _, err := l.IsHeld(ctx); return err },
	}, func(t *testing.T, r *rig.Rig, ask func(*redlock.Lock, context.Context) error) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[0].Set("a", "thief", 0)
		require.NoError(t, ask(lock, t.Context()))
		r.Nodes[1].FlushAll()
		require.ErrorIs(t, ask(lock, t.Context()), redlock.ErrLost, redlock.ErrNotHeld)
		select {
		case <-lock.Done():
		default:
			t.Error("Done is open, want it closed")
		}
		synctest.Wait()
		require.Equal(t, "Err", lock.Err(), redlock.ErrLost)
		require.Equal(t, "GET a on node 0", r.Nodes[0].Get("a"), "thief")
		require.Equal(t, "EXISTS a on node 1", r.Nodes[1].Exists("a"), false)
	})
}

// Concurrent extensions of one lock run one after the other.
func TestExtend_Concurrent(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(10*time.Millisecond, 0) })
		start := time.Now()
		var all sync.WaitGroup
		for i := range 5 {
			all.Go(func() {
				if err := lock.Extend(t.Context(), time.Duration(20-i)*time.Second); err != nil {
					t.Errorf("Extend = %v, want nil", err)
				}
			})
		}
		all.Wait()
		require.Equal(t, "elapsed time", time.Since(start), 50*time.Millisecond)
	})
}

// ExtendBy adds to the remaining validity, and rejects a duration that is not positive.
func TestExtendBy_AddsToRemaining(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 10 * time.Second, Margin: time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		faketime.Advance(3 * time.Second)
		left := lock.Remaining()
		require.NoError(t, lock.ExtendBy(t.Context(), 4*time.Second))
		want := left + 4*time.Second
		require.Between(t, "Remaining", lock.Remaining(), want, want+2*time.Millisecond)
		for _, d := range []time.Duration{0, -1} {
			requirelock.ConfigError(t, lock.ExtendBy(t.Context(), d), "d")
		}
	})
}

// ExtendBy reports a lock that a majority has lost, and ends it.
func TestExtendBy_Lost(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.SetKeys(-1, -1)
		require.ErrorIs(t, lock.ExtendBy(t.Context(), time.Second), redlock.ErrLost)
		requirelock.Ended(t, lock, redlock.ErrLost)
	})
}

// Extend returns at its deadline.
func TestExtend_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, _ *rig.Rig, lock *redlock.Lock) error {
		return lock.Extend(ctx, 0)
	})
}

// ExtendBy returns at its deadline.
func TestExtendBy_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, _ *rig.Rig, lock *redlock.Lock) error {
		return lock.ExtendBy(ctx, time.Second)
	})
}

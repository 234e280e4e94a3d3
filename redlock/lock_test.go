package redlock_test

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Each attempt has its own random token of 128 bits.
func TestLock_TokenPerAttempt(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Set("a", "somebody's", 0)
		_, err := r.Lock(rig.WithTimeout(t, time.Minute), "a", redlock.WithAttempts(4))
		require.ErrorIs(t, err, redlock.ErrTaken)
		seen := make(map[string]bool)
		attempts := 0
		for _, c := range r.Nodes[0].Commands() {
			for _, arg := range c.Args {
				if token := regexp.MustCompile(`^[0-9a-f]{32}@`).FindString(arg); token != "" { // 128 bits
					seen[token] = true
					attempts++
				}
			}
		}
		rig.RequireAtLeast(t, "attempts", attempts, 4)
		require.Equal(t, "different tokens", len(seen), attempts)
	})
}

// Without a quorum, Lock retries for at least a second and then fails, as do the callers behind it.
func TestLock_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		rig.Each(r.Nodes[:2], (*fakeredis.Node).Kill)
		start := time.Now()
		var calls sync.WaitGroup
		for range 20 { // each for itself, and those who wait behind it too
			calls.Go(func() {
				if _, err := r.Lock(t.Context(), "a"); !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("Lock = %v, want ErrNoQuorum", err)
				}
			})
		}
		calls.Wait()
		require.Between(t, "elapsed time", time.Since(start), time.Second, 5*time.Second)
	})
}

// One grant, one refusal and one dead node count as contention, which Lock waits out.
func TestLock_ContentionWithDeadNode(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Kill()
		r.Nodes[1].Set("a", "somebody", 5*time.Second)
		start := time.Now()
		_, err := r.Lock(t.Context(), "a")
		require.NoError(t, err)
		rig.RequireAtLeast(t, "elapsed time", time.Since(start), 5*time.Second)
	})
}

// Any string is a lock, whatever its length.
func TestLock_LongForeignValue(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Set("a", strings.Repeat("x", 100_000), 5*time.Second) })
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		_, err = r.Lock(t.Context(), "a")
		require.NoError(t, err)
	})
}

// A call that is canceled after any one of its messages leaves no key.
func TestLock_CanceledLeavesNoKey(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		for k := 1; ; k++ {
			canceled := false
			rig.Bubble(t, n, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				r.Net.OnMessage(func(i int) {
					if i == k {
						cancel()
						canceled = true
					}
				})
				lock, err := r.Lock(ctx, "a")
				r.Net.OnMessage(nil)
				if err == nil {
					if err := lock.Unlock(ctx); err != nil && !errors.Is(err, context.Canceled) {
						t.Errorf("canceled at message %d: Unlock = %v, want nil or Canceled", k, err)
					}
				} else if !errors.Is(err, context.Canceled) {
					t.Errorf("canceled at message %d: Lock = %v, want nil or Canceled", k, err)
				}
				faketime.Advance(rig.CleanupTime)
				r.RequireKeys("a", 0)
			})
			if !canceled {
				if k < 5*n {
					t.Fatalf("Lock exchanged %d messages, want at least %d", k, 5*n)
				}
				break
			}
		}
	}
}

// Lock returns at its deadline.
func TestLock_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.Lock(ctx, "b")
		return err
	})
}

// Lock waits for the holder to release. Its context bounds the wait, not the lock.
func TestLock_WaitsForRelease(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		holder := r.MustLock(r.NewManager(redlock.Config{}), "a")
		time.AfterFunc(time.Second, func() { _ = holder.Unlock(t.Context()) })
		start := time.Now()
		lock, err := r.Lock(rig.WithTimeout(t, 2*time.Second), "a", redlock.WithTTL(time.Minute))
		require.NoError(t, err)
		rig.RequireAtLeast(t, "elapsed time", time.Since(start), time.Second)
		faketime.Advance(30 * time.Second)
		requirelock.Held(t, lock)
	})
}

// Config.Attempts and the retry delays determine when Lock gives up.
func TestLock_ConfiguredRetries(t *testing.T) {
	t.Parallel()
	const delay = 700 * time.Millisecond
	cfg := redlock.Config{Attempts: 3, RetryDelayMin: delay, RetryDelayMax: delay}
	rig.Bubble(t, 3, cfg, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(-1, -1, -1)
		start := time.Now()
		_, err := r.Lock(rig.WithTimeout(t, 30*time.Second), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Equal(t, "elapsed time", time.Since(start), 2*delay)
	})
}

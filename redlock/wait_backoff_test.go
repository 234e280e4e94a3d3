package redlock_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

type backoff = func(attempt int) time.Duration

func constantPause(d time.Duration) backoff { return func(int) time.Duration { return d } }

// givingUp returns a backoff that ends with stop, as the retry strategies of other libraries do.
func givingUp(stop time.Duration) backoff {
	return func(attempt int) time.Duration {
		if attempt > 10 {
			return stop
		}
		return 30 * time.Second
	}
}

// usualBackoffs are formulas that do not expect attempt to keep growing.
var usualBackoffs = map[string]backoff{
	"capped shift":  func(attempt int) time.Duration { return min(time.Second<<attempt, 30*time.Second) },
	"shift":         func(attempt int) time.Duration { return 100 * time.Millisecond << attempt },
	"limited shift": func(attempt int) time.Duration { return time.Second << min(attempt, 30) },
	"square":        func(attempt int) time.Duration { return time.Duration(attempt*attempt) * time.Second },
	"stop with 0":   givingUp(0),
	"stop with -1":  givingUp(-1),
}

// requireNoFlood lets d pass, and requires that the first node gets few requests in each second.
func requireNoFlood(r *rig.Rig, d time.Duration) {
	r.T.Helper()
	for second := range int(d / time.Second) {
		before := r.Nodes[0].Received()
		faketime.Advance(time.Second)
		require.Between(r.T, fmt.Sprint("requests in second ", second), r.Nodes[0].Received()-before, 0, 20)
	}
}

// In a long wait, a backoff that overflows, gives up or grows without a cap neither floods the node nor leaves
// a free lock unused.
func TestBackoff_LongWait(t *testing.T) {
	t.Parallel()
	type event struct {
		free   func(r *rig.Rig, held *redlock.Lock)
		within time.Duration
	}
	events := map[string]event{
		"release": {func(r *rig.Rig, held *redlock.Lock) { r.MustUnlock(held) }, 2 * rig.RTT},
		"outage": {func(r *rig.Rig, _ *redlock.Lock) {
			r.Nodes[0].Kill()
			r.Nodes[0].FlushAll()
			faketime.Advance(10 * time.Second)
			r.Nodes[0].Start()
		}, time.Minute},
	}
	for name, pause := range usualBackoffs {
		for _, attempts := range []int{0, 100} {
			t.Run(fmt.Sprintf("%s, %d attempts", name, attempts), func(t *testing.T) {
				t.Parallel()
				rig.ForEachCase(t, 1, redlock.Config{}, events, func(t *testing.T, r *rig.Rig, e event) {
					r.SetRoundTrip(rig.RTT)
					held := r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(time.Hour))
					won := r.LockAsync(r.Manager, "a",
						redlock.WithBackoff(pause), redlock.WithAttempts(attempts), redlock.WithWait(time.Hour))
					settleWaiters()
					requireNoFlood(r, 2*time.Minute)
					require.Equal(t, "calls that have returned before the lock is free", len(won), 0)
					e.free(r, held)
					faketime.Advance(e.within)
					require.Equal(t, fmt.Sprint("calls that have returned after ", e.within), len(won), 1)
				})
			})
		}
	}
}

// A backoff that is always 0 retries at once.
func TestBackoff_Zero(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		r.Nodes[0].Set("a", "theirs", time.Hour)
		won := r.LockAsync(r.Manager, "a", redlock.WithBackoff(constantPause(0)))
		settleWaiters()
		r.Nodes[0].Do("DEL", "a") // which sends no notification
		faketime.Advance(2 * rig.RTT)
		require.Equal(t, "calls that have returned", len(won), 1)
	})
}

// A pause of 0 or less adds nothing to the time that WithAttempts allows.
func TestBackoff_SumOfPauses(t *testing.T) {
	t.Parallel()
	stops := map[string]time.Duration{"zero": 0, "negative": -time.Hour}
	rig.ForEachCase(t, 1, redlock.Config{}, stops, func(t *testing.T, r *rig.Rig, stop time.Duration) {
		r.SetRoundTrip(rig.RTT)
		r.Connect()
		r.Nodes[0].Set("a", "theirs", time.Hour)
		start := time.Now()
		_, err := r.Lock(t.Context(), "a", redlock.WithBackoff(givingUp(stop)), redlock.WithAttempts(100))
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Between(t, "elapsed time", time.Since(start), 5*time.Minute, 5*time.Minute+5*rig.RTT)
	})
}

// A caller whose first pause is long keeps it, so that a few attempts wait through a long outage.
func TestBackoff_LongFirstPause(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Kill()
		time.AfterFunc(7*time.Minute, r.Nodes[0].Start)
		start := time.Now()
		_, err := r.Lock(t.Context(), "a", redlock.WithAttempts(3), redlock.WithBackoff(constantPause(5*time.Minute)))
		require.NoError(t, err)
		require.Between(t, "elapsed time", time.Since(start), 10*time.Minute, 10*time.Minute+time.Second)
	})
}

// With the formula in the comment of WithBackoff, a call that may wait for 30s acquires the lock after an outage.
func TestBackoff_AdvisedFormula(t *testing.T) {
	t.Parallel()
	advised := redlock.WithBackoff(func(attempt int) time.Duration { return 100 * time.Millisecond << min(attempt, 5) })
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		const outage = 3 * time.Second
		for _, heldFor := range []time.Duration{0, 5 * time.Second, 20 * time.Second} {
			r.Nodes[0].Set("a", "another process", time.Hour)
			time.AfterFunc(heldFor, func() {
				r.Nodes[0].Kill()
				faketime.Sleep(outage)
				r.Nodes[0].StartEmpty()
			})
			start := time.Now()
			lock, err := r.Lock(t.Context(), "a", advised, redlock.WithWait(30*time.Second))
			require.NoError(t, err)
			require.Between(t, "the delay after the outage", time.Since(start)-heldFor-outage, 0, 5*time.Second)
			r.MustUnlock(lock)
		}
	})
}

// A later pause ends after the length of the first, so a call without WithWait gives up that much sooner in an outage.
func TestBackoff_GrowsInOutage(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Kill()
		linear := redlock.WithBackoff(func(attempt int) time.Duration { return time.Duration(attempt) * 5 * time.Minute })
		start := time.Now()
		_, err := r.Lock(t.Context(), "a", linear)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 10*time.Minute, 10*time.Minute+time.Second)
	})
}

// The longest possible pause leaves a call with two attempts waiting for the release.
func TestBackoff_MaxDuration(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(time.Hour))
		won := r.LockAsync(r.Manager, "a", redlock.WithAttempts(2), redlock.WithBackoff(constantPause(math.MaxInt64)))
		faketime.Advance(time.Minute)
		r.MustUnlock(held)
		require.Receive(t, "the waiter's lock", won)
	})
}

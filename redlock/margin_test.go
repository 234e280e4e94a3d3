package redlock_test

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/internal/vote"
	"github.com/redlock-go/redlock/redlock"
)

var (
	withMargin = redlock.Config{Margin: 1500 * time.Millisecond}
	bothTokens = map[string][]redlock.LockOption{"random": nil, "caller-chosen": {rig.JobToken}}
)

// lockUntilMargin returns a lock on "a" that has just ended at WithMaxHold, and still has its keys.
func lockUntilMargin(r *rig.Rig, opts ...redlock.LockOption) *redlock.Lock {
	r.T.Helper()
	lock := r.MustLock(r.Manager, "a", append(opts, redlock.WithMaxHold(time.Second))...)
	faketime.Advance(time.Second)
	require.ErrorIs(r.T, lock.Err(), redlock.ErrExpired)
	r.RequireKeys("a", len(r.Nodes))
	return lock
}

// The end at WithMaxHold is reported at once, and the keys are released exactly one margin later.
func TestMargin_MaxHold(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, withMargin, bothTokens, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		lost := make(chan error, 2)
		r.Manager = r.NewManager(withMargin, redlock.WithHooks(redlock.Hooks{
			Lost: func(e redlock.LockEvent) { lost <- e.Err },
		}))
		lockUntilMargin(r, opts...)
		require.Equal(t, "Lost events before the margin", len(lost), 1)
		faketime.Advance(withMargin.Margin - 1)
		r.RequireKeys("a", 3)
		faketime.Advance(1)
		r.RequireKeys("a", 0)
		require.Equal(t, "Lost events after the margin", len(lost), 1)
	})
}

// Close releases the keys without waiting for the margin.
func TestMargin_Close(t *testing.T) {
	t.Parallel()
	const locks = 200
	rig.ForEachCase(t, 3, withMargin, bothTokens, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		for i := range locks {
			r.MustLock(r.Manager, strconv.Itoa(i), append(opts, redlock.WithMaxHold(time.Second))...)
		}
		lockUntilMargin(r, opts...)
		r.SetRoundTrip(rig.RTT)
		start := time.Now()
		require.NoError(t, r.Close(t.Context()))
		require.Between(t, "duration of Close", time.Since(start), 0, 100*rig.RTT)
		require.Equal(t, "keys", len(r.Nodes[0].Keys()), 0)
	})
}

// During the margin, the resource is taken for the next use of the token too.
func TestMargin_SameToken(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, withMargin, func(t *testing.T, r *rig.Rig) {
		old := lockUntilMargin(r, rig.JobToken)
		_, err := r.TryLock(t.Context(), "a", rig.JobToken)
		require.ErrorIs(t, err, redlock.ErrTaken)
		_, err = r.Resume(t.Context(), "a", old.Token())
		require.ErrorIs(t, err, redlock.ErrExpired)
		_, err = r.Lock(t.Context(), "a", rig.JobToken, redlock.WithWait(100*time.Millisecond))
		require.ErrorIs(t, err, redlock.ErrTaken)

		next, err := r.Lock(t.Context(), "a", rig.JobToken)
		require.NoError(t, err)
		// A waiter that is woken while the release is still being sent to other nodes waits for that.
		require.Between(t, "time until the next use", time.Since(old.Until()),
			withMargin.Margin, withMargin.Margin+vote.MinRoundTrip)
		faketime.Advance(rig.CleanupTime)
		requirelock.Held(t, next)
	})
}

// A pausingLog blocks the goroutine that reports a lost lock, as a pause of the process would.
type pausingLog time.Duration

func (d pausingLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "lock expired") {
		faketime.Sleep(time.Duration(d))
	}
	return len(line), nil
}

// After a pause during the margin, the release does not delete the keys of the token's next user.
func TestMargin_Pause(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, withMargin, map[string]time.Duration{
		"long pause":  10 * time.Second,
		"short pause": 2550 * time.Millisecond, // the keys expire 50ms after the margin
	}, func(t *testing.T, r *rig.Rig, ttl time.Duration) {
		other := r.Manager
		untilExpiry := ttl - time.Second
		r.Manager = r.NewManager(withMargin,
			redlock.WithLogger(slog.New(slog.NewTextHandler(pausingLog(untilExpiry+5*rig.RTT), nil))))
		lockUntilMargin(r, rig.JobToken, redlock.WithTTL(ttl))
		faketime.Advance(untilExpiry + rig.RTT)
		next := r.MustLock(other, "a", rig.JobToken)
		faketime.Advance(rig.CleanupTime)
		requirelock.Held(t, next)
	})
}

// The keys of a caller-chosen token are released after the margin, whatever has given them their TTL.
func TestMargin_Resumed(t *testing.T) {
	t.Parallel()
	ttls := map[string]time.Duration{"as resumed": time.Hour, "renewed": 5 * time.Second}
	rig.ForEachCase(t, 3, withMargin, ttls, func(t *testing.T, r *rig.Rig, ttl time.Duration) {
		r.SetKeys(ttl, ttl, ttl)
		_, err := r.Resume(t.Context(), "a", "mine", redlock.WithAutoRenew(), redlock.WithMaxHold(time.Minute))
		require.NoError(t, err)
		faketime.Advance(time.Minute + withMargin.Margin - 1)
		r.RequireKeys("a", 3)
		faketime.Advance(1)
		r.RequireKeys("a", 0)
	})
}

// A Detach during the margin fails, but still leaves the keys to a process that resumes the lock.
func TestMargin_Detach(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, withMargin, bothTokens, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		old := lockUntilMargin(r, opts...)
		require.ErrorIs(t, old.Detach(), redlock.ErrExpired)
		resumed, err := r.NewManager(withMargin).Resume(t.Context(), "a", old.Token())
		require.NoError(t, err)
		faketime.Advance(rig.CleanupTime)
		requirelock.Held(t, resumed)
	})
}

// During the margin, the token's next user is told that it holds the lock, but a lock that it resumes is released.
func TestMargin_ResumedElsewhere(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, withMargin, func(t *testing.T, r *rig.Rig) {
		old, other := lockUntilMargin(r, rig.JobToken), r.NewManager(withMargin)
		_, err := other.TryLock(t.Context(), "a", rig.JobToken)
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		_, err = other.Resume(t.Context(), "a", old.Token())
		require.NoError(t, err)
		faketime.Advance(withMargin.Margin)
		r.RequireKeys("a", 0)
	})
}

// With twice the margin added to the default TTL, a lock survives an outage of almost 5s that starts just before
// a renewal. With the default TTL, it expires.
func TestMargin_Outage(t *testing.T) {
	t.Parallel()
	const margin, defaultTTL = 5 * time.Second, 10 * time.Second
	const step = 10 * time.Millisecond
	for name, c := range map[string]struct {
		fault func(*fakeredis.Node)
		ttl   time.Duration
		want  error
	}{
		"hang":                 {(*fakeredis.Node).Pause, defaultTTL + 2*margin, nil},
		"restart":              {(*fakeredis.Node).Kill, defaultTTL + 2*margin, nil},
		"hang, default TTL":    {(*fakeredis.Node).Pause, defaultTTL, redlock.ErrExpired},
		"restart, default TTL": {(*fakeredis.Node).Kill, defaultTTL, redlock.ErrExpired},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransportsWith(t, 1, redlock.Config{TTL: c.ttl, Margin: margin}, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
				for first := lock.Until(); lock.Until().Equal(first); { // the first renewal comes at a random time
					faketime.Advance(step)
					require.NoError(t, lock.Err())
				}
				until := lock.Until()
				interval := min(c.ttl/3, lock.Remaining()/2)
				faketime.Advance(interval*9/10 - 2*step) // jitter takes up to a tenth off the interval
				require.Equal(t, "Until before the next renewal", lock.Until(), until)

				c.fault(r.Nodes[0])
				faketime.Advance(4900 * time.Millisecond)
				r.ClearFaults(0)
				faketime.Advance(2 * c.ttl)
				require.ErrorIs(t, lock.Err(), c.want)
			})
		})
	}
}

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
	"github.com/redlock-go/redlock/internal/vote"
	"github.com/redlock-go/redlock/redlock"
)

var (
	withMargin = redlock.Config{Margin: 1500 * time.Millisecond}
	bothTokens = map[string][]redlock.LockOption{"random": nil, "caller-chosen": {jobToken}}
)

// lockUntilMargin returns a lock on "a" that has just ended at WithMaxHold, and still has its keys.
func (r *rig) lockUntilMargin(opts ...redlock.LockOption) *redlock.Lock {
	r.t.Helper()
	lock := r.mustLock(r.Manager, "a", append(opts, redlock.WithMaxHold(time.Second))...)
	faketime.Advance(time.Second)
	require.ErrorIs(r.t, lock.Err(), redlock.ErrExpired)
	r.requireKeys("a", len(r.nodes))
	return lock
}

// The end at WithMaxHold is reported at once, and the keys are released exactly one margin later.
func TestMargin_MaxHold(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, withMargin, bothTokens, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		lost := make(chan error, 2)
		r.Manager = r.newManager(withMargin, redlock.WithHooks(redlock.Hooks{
			Lost: func(e redlock.LockEvent) { lost <- e.Err },
		}))
		r.lockUntilMargin(opts...)
		require.Equal(t, "Lost events before the margin", len(lost), 1)
		faketime.Advance(withMargin.Margin - 1)
		r.requireKeys("a", 3)
		faketime.Advance(1)
		r.requireKeys("a", 0)
		require.Equal(t, "Lost events after the margin", len(lost), 1)
	})
}

// Close releases the keys without waiting for the margin.
func TestMargin_Close(t *testing.T) {
	t.Parallel()
	const locks = 200
	forEachCase(t, 3, withMargin, bothTokens, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		for i := range locks {
			r.mustLock(r.Manager, strconv.Itoa(i), append(opts, redlock.WithMaxHold(time.Second))...)
		}
		r.lockUntilMargin(opts...)
		r.setRoundTrip(rtt)
		start := time.Now()
		require.NoError(t, r.Close(t.Context()))
		require.Between(t, "duration of Close", time.Since(start), 0, 100*rtt)
		require.Equal(t, "keys", len(r.nodes[0].Keys()), 0)
	})
}

// During the margin, the resource is taken for the next use of the token too.
func TestMargin_SameToken(t *testing.T) {
	t.Parallel()
	bubble(t, 3, withMargin, func(t *testing.T, r *rig) {
		old := r.lockUntilMargin(jobToken)
		_, err := r.TryLock(t.Context(), "a", jobToken)
		require.ErrorIs(t, err, redlock.ErrTaken)
		_, err = r.Resume(t.Context(), "a", old.Token())
		require.ErrorIs(t, err, redlock.ErrExpired)
		_, err = r.Lock(t.Context(), "a", jobToken, redlock.WithWait(100*time.Millisecond))
		require.ErrorIs(t, err, redlock.ErrTaken)

		next, err := r.Lock(t.Context(), "a", jobToken)
		require.NoError(t, err)
		// A waiter that is woken while the release is still being sent to other nodes waits for that.
		require.Between(t, "time until the next use", time.Since(old.Until()),
			withMargin.Margin, withMargin.Margin+vote.MinRoundTrip)
		faketime.Advance(cleanupTime)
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
	forEachCase(t, 3, withMargin, map[string]time.Duration{
		"long pause":  10 * time.Second,
		"short pause": 2550 * time.Millisecond, // the keys expire 50ms after the margin
	}, func(t *testing.T, r *rig, ttl time.Duration) {
		other := r.Manager
		untilExpiry := ttl - time.Second
		r.Manager = r.newManager(withMargin,
			redlock.WithLogger(slog.New(slog.NewTextHandler(pausingLog(untilExpiry+5*rtt), nil))))
		r.lockUntilMargin(jobToken, redlock.WithTTL(ttl))
		faketime.Advance(untilExpiry + rtt)
		next := r.mustLock(other, "a", jobToken)
		faketime.Advance(cleanupTime)
		requirelock.Held(t, next)
	})
}

// The keys of a caller-chosen token are released after the margin, whatever has given them their TTL.
func TestMargin_Resumed(t *testing.T) {
	t.Parallel()
	ttls := map[string]time.Duration{"as resumed": time.Hour, "renewed": 5 * time.Second}
	forEachCase(t, 3, withMargin, ttls, func(t *testing.T, r *rig, ttl time.Duration) {
		r.setKeys(ttl, ttl, ttl)
		_, err := r.Resume(t.Context(), "a", "mine", redlock.WithAutoRenew(), redlock.WithMaxHold(time.Minute))
		require.NoError(t, err)
		faketime.Advance(time.Minute + withMargin.Margin - 1)
		r.requireKeys("a", 3)
		faketime.Advance(1)
		r.requireKeys("a", 0)
	})
}

// A Detach during the margin fails, but still leaves the keys to a process that resumes the lock.
func TestMargin_Detach(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, withMargin, bothTokens, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		old := r.lockUntilMargin(opts...)
		require.ErrorIs(t, old.Detach(), redlock.ErrExpired)
		resumed, err := r.newManager(withMargin).Resume(t.Context(), "a", old.Token())
		require.NoError(t, err)
		faketime.Advance(cleanupTime)
		requirelock.Held(t, resumed)
	})
}

// During the margin, the token's next user is told that it holds the lock, but a lock that it resumes is released.
func TestMargin_ResumedElsewhere(t *testing.T) {
	t.Parallel()
	bubble(t, 3, withMargin, func(t *testing.T, r *rig) {
		old, other := r.lockUntilMargin(jobToken), r.newManager(withMargin)
		_, err := other.TryLock(t.Context(), "a", jobToken)
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		_, err = other.Resume(t.Context(), "a", old.Token())
		require.NoError(t, err)
		faketime.Advance(withMargin.Margin)
		r.requireKeys("a", 0)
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
			onBothTransportsWith(t, 1, redlock.Config{TTL: c.ttl, Margin: margin}, func(t *testing.T, r *rig) {
				lock := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
				for first := lock.Until(); lock.Until().Equal(first); { // the first renewal comes at a random time
					faketime.Advance(step)
					require.NoError(t, lock.Err())
				}
				until := lock.Until()
				interval := min(c.ttl/3, lock.Remaining()/2)
				faketime.Advance(interval*9/10 - 2*step) // jitter takes up to a tenth off the interval
				require.Equal(t, "Until before the next renewal", lock.Until(), until)

				c.fault(r.nodes[0])
				faketime.Advance(4900 * time.Millisecond)
				r.clearFaults(0)
				faketime.Advance(2 * c.ttl)
				require.ErrorIs(t, lock.Err(), c.want)
			})
		})
	}
}

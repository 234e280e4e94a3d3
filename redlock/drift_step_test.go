package redlock

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// These tests are about a sleep, or a step of the wall clock, that a lock survives. They run in real time, because
// fake time has only one clock. Their locks last for hours, so the speed of the machine does not matter.

// lockInRealTime returns a lock whose validity is almost its whole TTL.
func lockInRealTime(t *testing.T, hooks Hooks, opts ...LockOption) *Lock {
	t.Helper()
	network := fakeredis.NewNet()
	server := network.Start(t, "10.0.0.1:6379")
	nodes := []Node{{Host: server.Address(), Dialer: network.DialContext, ConnectTimeout: require.Deadline}}
	m, err := New(Config{Nodes: nodes, NodeTimeout: require.Deadline, DriftFactor: 1e-9}, WithHooks(hooks))
	require.NoError(t, err)
	t.Cleanup(func() { m.Close(t.Context()) })
	l, err := m.Lock(t.Context(), "a", opts...)
	require.NoError(t, err)
	return l
}

// stepWallClock has the effect on l of a wall clock that jumps by d.
func stepWallClock(t *testing.T, l *Lock, d time.Duration) {
	t.Helper()
	l.lease.mu.Lock()
	defer l.lease.mu.Unlock()
	faketime.StepWallClock(t, d, &l.lease.acquiredAt, &l.lease.until)
	if l.chosen != nil {
		faketime.StepWallClock(t, d, &l.chosen.keysUntil)
	}
}

func requireAbout(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	require.Between(t, what, got, want-5*time.Minute, want+5*time.Minute)
}

// After a step in either direction, an extension gives the validity that it asks for, and never shortens a lock.
func TestExtend_ClockStep(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ step, afterExtend, afterExtendBy time.Duration }{
		"long sleep":  {57 * time.Hour, 20 * time.Hour, 23 * time.Hour},
		"short sleep": {30 * time.Hour, 30 * time.Hour, 50 * time.Hour},
		"set back":    {-100 * time.Hour, 60 * time.Hour, 80 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			l := lockInRealTime(t, Hooks{}, WithTTL(60*time.Hour))
			stepWallClock(t, l, c.step)
			require.NoError(t, l.Extend(t.Context(), 20*time.Hour))
			requireAbout(t, "Remaining after Extend", l.Remaining(), c.afterExtend)

			l = lockInRealTime(t, Hooks{}, WithTTL(60*time.Hour))
			stepWallClock(t, l, c.step)
			require.NoError(t, l.ExtendBy(t.Context(), 20*time.Hour))
			requireAbout(t, "Remaining after ExtendBy", l.Remaining(), c.afterExtendBy)
		})
	}
}

// After a sleep, a lock that Extend had prolonged beyond its TTL is renewed, at the usual pace.
func TestRenew_ClockStep(t *testing.T) {
	t.Parallel()
	renewed := make(chan error, 1)
	l := lockInRealTime(t, Hooks{Renewed: func(e LockEvent) {
		select {
		case renewed <- e.Err:
		default:
		}
	}}, WithTTL(6*time.Hour))
	require.NoError(t, l.Extend(t.Context(), 60*time.Hour))
	stepWallClock(t, l, 59*time.Hour)

	// Renewal starts only now, because an earlier one would race with the step.
	l.m.scheduler.timerOf(l).Remove(l)
	l.lease.autoRenew = true
	l.m.scheduleIn(l, 0)
	require.NoError(t, require.Receive(t, "a renewal", renewed))
	requireAbout(t, "Remaining", l.Remaining(), 6*time.Hour)
	require.Between(t, "the time until the next renewal", l.m.nextRenewal(l), maxRenewInterval/2, maxRenewInterval)
}

// WithMaxHold and LockEvent.Held count a sleep, and ignore a clock that is set back.
func TestMaxHold_ClockStep(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ maxHold, step, want time.Duration }{
		"above the TTL": {7 * time.Hour, 3 * time.Hour, 4 * time.Hour},
		"below the TTL": {5 * time.Hour, 3 * time.Hour, 2 * time.Hour},
		"set back":      {7 * time.Hour, -3 * time.Hour, 7 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			var held time.Duration
			hooks := Hooks{Extended: func(e LockEvent) { held = e.Held }}
			l := lockInRealTime(t, hooks, WithTTL(6*time.Hour), WithMaxHold(c.maxHold))
			stepWallClock(t, l, c.step)
			require.NoError(t, l.Extend(t.Context(), 20*time.Hour))
			requireAbout(t, "Remaining", l.Remaining(), c.want)
			requireAbout(t, "Held", held, max(c.step, 0))
			require.Equal(t, "atMaxHold", l.m.atMaxHold(l), true)
		})
	}
}

// After a sleep and an extension, a caller-chosen token can be released when WithMaxHold ends its lock, but
// not once its keys may have expired.
func TestWithToken_ClockStep(t *testing.T) {
	t.Parallel()
	for _, maxHold := range []time.Duration{59 * time.Hour, 70 * time.Hour} {
		l := lockInRealTime(t, Hooks{}, WithTTL(60*time.Hour), WithMaxHold(maxHold), WithToken("token"))
		stepWallClock(t, l, 57*time.Hour)
		require.NoError(t, l.Extend(t.Context(), 20*time.Hour))
		deadline := l.chosen.releaseDeadline()
		requireAbout(t, "the time left for the release", remaining(time.Now(), deadline), maxHold-57*time.Hour)

		stepWallClock(t, l, 20*time.Hour)
		deadline = l.chosen.releaseDeadline()
		require.Equal(t, "the time left once the keys have expired", remaining(time.Now(), deadline), 0)
	}
}

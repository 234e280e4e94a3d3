package recipes_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// A recipe runs fn once under mutual exclusion.
type recipe func(ctx context.Context, m *redlock.Manager, fn job, opts ...redlock.LockOption) error

func asLeader(ctx context.Context, m *redlock.Manager, fn job, opts ...redlock.LockOption) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err := recipes.ErrNoLeader
	recipes.NewElection(m, "leader", opts...).Run(ctx, func(ctx context.Context, lock *redlock.Lock) error {
		defer stop()
		err = fn(ctx, lock)
		return err
	})
	return err
}

func inGroup(ctx context.Context, m *redlock.Manager, fn job, opts ...redlock.LockOption) error {
	first := func(ctx context.Context, g *recipes.Group) error { return fn(ctx, g.Locks()[0]) }
	return recipes.DoAll(ctx, m, abc, first, opts...)
}

func withPermit(ctx context.Context, m *redlock.Manager, fn job, opts ...redlock.LockOption) error {
	s, err := recipes.NewSemaphore(m, "s", 1)
	if err != nil {
		return err
	}
	return s.Do(ctx, fn, opts...)
}

func inPeriod(ctx context.Context, m *redlock.Manager, fn job, opts ...redlock.LockOption) error {
	return errOf(every(4*time.Second, m).Do(ctx, fn, opts...))
}

// Every recipe renews its locks and passes on options and errors, whatever the manager's settings.
func TestRecipes_Settings(t *testing.T) {
	simulateEach(t, map[string]redlock.Config{
		"RestartGuard": {TTL: 3 * time.Second, RestartGuard: 3 * time.Second},
		"Margin":       {TTL: 3 * time.Second, Margin: time.Second},
		"AutoRenew":    {TTL: 3 * time.Second, AutoRenew: true, RenewInterval: time.Second},
	}, func(t *testing.T, n *network, cfg redlock.Config) {
		m := n.admitted(cfg)
		for _, run := range []recipe{asLeader, inGroup, withPermit, inPeriod} {
			require.Equal(t, "error", run(timeout(t, time.Minute), m, func(ctx context.Context, lock *redlock.Lock) error {
				faketime.Sleep(4 * time.Second)
				require.NoError(t, ctx.Err())
				require.Equal(t, "fenced", lock.Fence() > 0, true)
				return errJob
			}, redlock.WithFence()), errJob)
		}
	})
}

// A looping caller does not keep passing a waiter of its own process, or one that is farther from the nodes.
func TestRecipes_NoStarvation(t *testing.T) {
	all := map[string]recipe{"Election": asLeader, "Group": inGroup, "Semaphore": withPermit}
	simulateEach(t, all, func(t *testing.T, n *network, run recipe) {
		near := n.manager()
		far := n.start(redlock.Config{})
		n.each(func(node *fakeredis.Node) { far.host.Path(node).SetDelay(5*roundTrip, 5*roundTrip) })
		var loops atomic.Int32
		done := background(func() error {
			for run(t.Context(), near, work(100*time.Millisecond)) == nil {
				loops.Add(1)
			}
			return t.Context().Err()
		})
		t.Cleanup(func() { require.ErrorIs(t, require.Receive(t, "the background call", done), context.Canceled) })
		for _, waiter := range []*redlock.Manager{far.m, near, far.m} {
			faketime.Sleep(250 * time.Millisecond)
			served := false
			require.NoError(t, run(timeout(t, 500*time.Millisecond), waiter, func(context.Context, *redlock.Lock) error {
				served = true
				return nil
			}))
			require.Equal(t, "waiter served", served, true)
		}
		require.Equal(t, "the looping caller ran", loops.Load() > 0, true)
	})
}

// A leader, a scheduled run and a permit cannot be shared. A group can.
func TestRecipes_Shared(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ctx, m, shared := t.Context(), n.manager(), redlock.WithShared()
		for _, err := range []error{
			recipes.NewElection(m, "leader", shared).Run(ctx, fail),
			errOf(recipes.Job{Manager: m, Name: "job"}.RunKey(ctx, "key", fail, shared)),
			inPeriod(ctx, m, fail, shared),
			withPermit(ctx, m, fail, shared),
		} {
			requirelock.ConfigError(t, err, "WithShared")
		}
		n.wantKeys("")
		require.NoError(t, errOf(recipes.LockAll(ctx, m, abc, shared)))
		require.ErrorIs(t, inGroup(ctx, n.manager(), fail, shared), errJob)
	})
}

// WithPermits gives an election several leaders, and lets the runs of a job overlap.
func TestRecipes_Permits(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ctx, two := timeout(t, time.Minute), redlock.WithPermits(2)
		require.ErrorIs(t, asLeader(ctx, n.manager(), func(context.Context, *redlock.Lock) error {
			return asLeader(ctx, n.manager(), fail, two)
		}, two), errJob)
		require.ErrorIs(t, forKey(ctx, n.manager(), func(context.Context, *redlock.Lock) error {
			return errOf(recipes.Job{Manager: n.manager(), Name: "job"}.RunKey(ctx, "next", fail, two))
		}, two), errJob)
	})
}

// Run and Once refuse a period that was written as a number of seconds or milliseconds. RunAt and RunKey
// accept it, and run once for one time or key.
func TestPeriod_MissingUnit(t *testing.T) {
	simulateEach(t, map[string]time.Duration{
		"ten seconds": 10, "an hour": 3600, "a week": 604800, "a month": 2592000,
		"five minutes in ms": 300000, "an hour in ms": 3600000, "a day in ms": 86400000, "a week in ms": 604800000,
	}, func(t *testing.T, n *network, period time.Duration) {
		ctx, m := t.Context(), n.manager()
		periodic := recipes.Job{Manager: m, Name: "job", Period: period}
		want := fmt.Sprintf("Period: missing unit; %d means", period)
		requirelock.ConfigError(t, errOf(periodic.Run(ctx, fail)), "Period", want)
		requirelock.ConfigError(t, errOf(every(period, m).Do(ctx, fail)), "Period", want)
		n.wantKeys("")

		scheduled := time.Now()
		require.ErrorIs(t, errOf(periodic.RunAt(ctx, scheduled, fail)), errJob)
		require.ErrorIs(t, errOf(periodic.RunKey(ctx, "key", fail)), errJob)
		faketime.Sleep(time.Minute)
		periodic.Manager = n.manager()
		wantStart(t, false)(periodic.RunAt(ctx, scheduled, fail))
		wantStart(t, false)(periodic.RunKey(ctx, "key", fail))
	})
}

// A short or computed period is not taken for one without its unit.
func TestPeriod_Short(t *testing.T) {
	simulateEach(t, map[string]time.Duration{
		"a third of a second": time.Second / 3, "a sixtieth of a second": time.Second / 60,
		"1ms": time.Millisecond, "300ms": 300 * time.Millisecond, "just over a second": time.Second + 20,
		"a 64th of a minute": time.Minute / 64, "a quarter of 150ms": 150 * time.Millisecond / 4,
		"1500µs": 1500 * time.Microsecond, "900ms": 900 * time.Millisecond,
	}, func(t *testing.T, n *network, period time.Duration) {
		ctx, m := t.Context(), n.manager()
		require.ErrorIs(t, errOf(recipes.Job{Manager: m, Name: "job", Period: period}.Run(ctx, fail)), errJob)
		if period > 2*time.Millisecond { // else the mark of Once is too short for the clock drift
			require.ErrorIs(t, errOf(every(period, m).Do(ctx, fail)), errJob)
		}
	})
}

// A retention without its unit is refused, unless a period keeps the mark.
func TestRetention_MissingUnit(t *testing.T) {
	simulateEach(t, map[string]time.Duration{
		"an hour": 3600, "a week": 604800, "a month": 2592000, "half an hour in ms": 1800000, "a day in ms": 86400000,
	}, func(t *testing.T, n *network, retention time.Duration) {
		ctx := t.Context()
		retained := recipes.Job{Manager: n.manager(), Name: "job", Retention: retention}
		want := fmt.Sprintf("Retention: missing unit; %d means", retention)
		requirelock.ConfigError(t, errOf(retained.RunAt(ctx, time.Now(), fail)), "Retention", want)
		requirelock.ConfigError(t, errOf(retained.RunKey(ctx, "key", fail)), "Retention", want)
		n.wantKeys("")

		retained.Period = time.Hour
		require.ErrorIs(t, errOf(retained.Run(ctx, fail)), errJob)
		wantStart(t, false)(retained.Run(ctx, fail))
	})
}

// Close cancels a function at once, but no other process can enter until that function has returned.
func TestRecipes_Close(t *testing.T) {
	simulateEach(t, map[string]recipe{
		"Do": inDo, "token": withToken, "Job": forKey, "Once": onceAnHour, "Election": asLeader, "DoAll": inGroup,
		"Semaphore": withPermit,
	}, func(t *testing.T, n *network, run recipe) {
		const stopping = time.Second
		m, rival := n.manager(), n.manager()
		started := make(chan *redlock.Lock)
		var canceledAt time.Time
		done := background(func() error {
			return run(t.Context(), m, func(ctx context.Context, lock *redlock.Lock) error {
				started <- lock
				<-ctx.Done()
				canceledAt = time.Now()
				faketime.Sleep(stopping)
				return errJob
			})
		})
		resource, start := (<-started).Resource(), time.Now()
		closed := background(func() error { return m.Close(t.Context()) })
		require.NoError(t, errOf(rival.Lock(t.Context(), resource)))
		require.Between(t, "the rival's wait", time.Since(start), stopping, stopping+50*roundTrip)
		require.NoError(t, <-closed)
		require.ErrorIs(t, <-done, errJob)
		require.Equal(t, "the delay of the cancellation", canceledAt.Sub(start), 0)
	})
}

// A positive wait or a deadline ends the wait for a grace period, with an error that names it. A scheduled run outlasts
// the period.
func TestRecipes_GracePeriod(t *testing.T) {
	const limit = 200 * time.Millisecond
	tryPermit := func(ctx context.Context, m *redlock.Manager, _ job, opts ...redlock.LockOption) error {
		s, _ := recipes.NewSemaphore(m, "s", 2)
		return errOf(s.TryAcquire(ctx, opts...))
	}
	for _, onClients := range []bool{false, true} {
		limited := map[string]recipe{"DoAll": inGroup, "TryAcquire": tryPermit}
		simulateEach(t, limited, func(t *testing.T, n *network, run recipe) {
			n.onClients = onClients
			n.each((*fakeredis.Node).StartEmpty)
			m, start := n.manager(), time.Now()
			require.ErrorContains(t, run(t.Context(), m, fail, redlock.WithWait(limit)), "has just started")
			require.Between(t, "the wait", time.Since(start), limit, limit+2*roundTrip)
			err := run(timeout(t, limit), m, fail)
			require.ErrorIs(t, err, context.DeadlineExceeded, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, "has just started")
		})
		scheduled := map[string]recipe{"Job": forKey, "Once": onceAnHour}
		simulateEach(t, scheduled, func(t *testing.T, n *network, run recipe) {
			n.onClients = onClients
			n.each((*fakeredis.Node).StartEmpty)
			require.ErrorIs(t, run(t.Context(), n.manager(), fail, redlock.WithWait(limit)), errJob)
		})
	}
}

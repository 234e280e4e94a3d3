package recipes_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// The default is enough for every combination of triggers. `make test-all` also runs 1,000 periods.
var periods = flag.Int("periods", 50,
	"number of runs in TestOnce_EveryPeriod, TestJob_EveryPeriod and TestStatus_Polling")

func every(period time.Duration, m *redlock.Manager) recipes.Once {
	return recipes.Once{Manager: m, Name: "job", Period: period}
}

// Three processes run each period exactly once. Once reads no wall clock, so clock skew only
// shifts a process's own trigger.
func TestOnce_EveryPeriod(t *testing.T) {
	const period = time.Second
	type scenario struct {
		periods int
		skew    time.Duration
		fault   func(*fakeredis.Node)
	}
	simulateEach(t, map[string]scenario{
		"shared trigger":             {*periods, 0, nil},
		"own triggers":               {*periods, period / 4, nil},
		"shared trigger, node down":  {*periods, 0, (*fakeredis.Node).Kill},
		"own triggers, node down":    {*periods, period / 4, (*fakeredis.Node).Kill},
		"shared trigger, node hangs": {min(*periods, 100), 0, (*fakeredis.Node).Pause},
		"largest skew":               {min(*periods, 100), period * 3 / 10, nil},
	}, func(t *testing.T, n *network, s scenario) {
		managers := []*redlock.Manager{n.manager(), n.manager(), n.manager()}
		if s.fault != nil {
			s.fault(n.nodes[0])
		}
		rng := rand.New(rand.NewPCG(1, 1))
		runs := make([]atomic.Int32, s.periods)
		var calls errgroup.Group
		for i := range runs {
			var jitter time.Duration
			if i%5 == 4 {
				jitter = 5 * time.Millisecond // splits the votes
			}
			n.each(func(node *fakeredis.Node) { node.SetJitter(jitter) })
			for _, m := range managers {
				late := s.skew * time.Duration(rng.IntN(3)) / 2
				calls.Go(func() error {
					faketime.Sleep(late)
					return errOf(every(period, m).Do(t.Context(), func(context.Context, *redlock.Lock) error {
						runs[i].Add(1)
						faketime.Sleep(time.Millisecond)
						return nil
					}))
				})
			}
			faketime.Sleep(period)
		}
		require.NoError(t, calls.Wait())
		for i := range runs {
			require.Equal(t, fmt.Sprint("runs of period ", i), runs[i].Load(), 1)
		}
	})
}

// A period is skipped during a long run, and starts late if the run ends early in it.
func TestOnce_LongJob(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const period = 4 * time.Second
		long := every(period, n.manager())
		other := every(period, n.manager())
		done := background(func() error { return errOf(long.Do(t.Context(), work(2*period+time.Second))) })
		ticks := time.Tick(period)
		<-ticks
		wantStart(t, false)(other.Do(t.Context(), work(0)))
		start := <-ticks
		wantStart(t, true)(other.Do(t.Context(), work(0)))
		require.Between(t, "delay", time.Since(start), time.Second, period/2)
		require.NoError(t, require.Receive(t, "the background call", done))
	})
}

// A crash just before the next period does not block it.
func TestOnce_Crash(t *testing.T) {
	configs := map[string]redlock.Config{"default": {}, "Attempts": {Attempts: 1}}
	simulateEach(t, configs, func(t *testing.T, n *network, cfg redlock.Config) {
		for _, period := range []time.Duration{time.Second, 8 * time.Second} {
			p := n.start(cfg)
			done := background(func() error { return errOf(every(period, p.m).Do(t.Context(), work(time.Hour))) })
			faketime.Sleep(period)
			p.host.Crash()
			wantStart(t, true)(every(period, n.start(cfg).m).Do(t.Context(), work(0)))
			require.ErrorIs(t, require.Receive(t, "the background call", done), redlock.ErrExpired)
			faketime.Sleep(period)
		}
	})
}

// A failed run keeps its mark for two thirds of the period, even if its process exits.
func TestOnce_Failure(t *testing.T) {
	configs := map[string]redlock.Config{"default": {}, "AutoRenew": {AutoRenew: true}, "Margin": {Margin: time.Second}}
	simulateEach(t, configs, func(t *testing.T, n *network, cfg redlock.Config) {
		m := n.start(cfg).m
		ran, err := every(time.Minute, m).Do(t.Context(), func(context.Context, *redlock.Lock) error {
			faketime.Sleep(20 * time.Second)
			return redlock.ErrTaken // must not be mistaken for another caller's period
		})
		require.Equal(t, "ran", ran, true)
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.NoError(t, m.Close(t.Context()))
		n.wantKeys("job:period")
		other := every(time.Minute, n.manager())
		faketime.Sleep(19 * time.Second)
		wantStart(t, false)(other.Do(t.Context(), work(0)))
		faketime.Sleep(2 * time.Second)
		wantStart(t, true)(other.Do(t.Context(), work(0)))
	})
}

// If the mark has expired when the function reports ErrNotStarted, the error does not ask for its release.
func TestOnce_NotStartedAfterMark(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		once := every(time.Minute, n.manager())
		ran, err := once.Do(t.Context(), func(context.Context, *redlock.Lock) error {
			faketime.Sleep(50 * time.Second)
			n.wantKeys("job")
			return recipes.ErrNotStarted
		})
		require.Equal(t, "ran", ran, false)
		require.Equal(t, "the error", err, recipes.ErrNotStarted)
		wantStart(t, true)(once.Do(t.Context(), work(0)))
	})
}

// The run lock's TTL follows the period, or is the manager's if the settings rule that out.
func TestOnce_TTL(t *testing.T) {
	type scenario struct {
		period, ttl time.Duration
		cfg         redlock.Config
	}
	const s = time.Second
	simulateEach(t, map[string]scenario{
		"shortest":          {s / 2, s / 4, redlock.Config{}},
		"quarter":           {8 * s, 2 * s, redlock.Config{}},
		"longest":           {time.Hour, 10 * s, redlock.Config{}},
		"lowered":           {time.Hour, 10 * s, redlock.Config{TTL: 2 * s}},
		"raised, day":       {day, 60 * s, redlock.Config{TTL: 60 * s}},
		"raised, minute":    {time.Minute, 15 * s, redlock.Config{TTL: 60 * s}},
		"raised, seconds":   {8 * s, 2 * s, redlock.Config{TTL: 60 * s}},
		"short guard":       {time.Hour, 3 * s, redlock.Config{TTL: 3 * s, RestartGuard: 5 * s}},
		"Margin":            {40 * s, 60 * s, redlock.Config{TTL: 60 * s, Margin: 15 * s}},
		"Margin of half":    {40 * s, 10 * s, redlock.Config{TTL: 60 * s, Margin: 5 * s}},
		"Margin over half":  {40 * s, 60 * s, redlock.Config{TTL: 60 * s, Margin: 5*s + time.Millisecond}},
		"Margin, short TTL": {time.Hour, 10 * s, redlock.Config{TTL: 7 * s, Margin: 6 * s}},
		"RenewInterval":     {8 * s, 10 * s, redlock.Config{RenewInterval: 3 * s}},
	}, func(t *testing.T, n *network, c scenario) {
		once := every(c.period, n.admitted(c.cfg))
		var ttl time.Duration
		require.NoError(t, errOf(once.Do(t.Context(), func(ctx context.Context, _ *redlock.Lock) error {
			state, err := once.Manager.Inspect(ctx, "job")
			ttl = state.Remaining
			return err
		})))
		require.Between(t, "TTL", ttl, c.ttl-3*roundTrip, c.ttl)
	})
}

// A period can be longer than the guard. Data loss then ends the run, but does not repeat it.
func TestOnce_RestartGuard(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		cfg := redlock.Config{RestartGuard: 10 * time.Second}
		first := every(time.Hour, n.admitted(cfg))
		second := first
		second.Manager = n.start(cfg).m
		done := background(func() error { return errOf(first.Do(t.Context(), work(time.Hour))) })
		faketime.Sleep(15 * time.Second)
		wantStart(t, false)(second.Do(t.Context(), work(0)))
		n.each((*fakeredis.Node).StartEmpty)
		faketime.Sleep(time.Second)
		require.ErrorIs(t, errOf(second.Do(t.Context(), fail)), redlock.ErrNoQuorum)
		require.ErrorIs(t, require.Receive(t, "the background call", done), redlock.ErrNotHeld)
		faketime.Sleep(10 * time.Second)
		wantStart(t, false)(second.Do(t.Context(), fail))
	})
}

// Invalid arguments and an outage are errors, and do not use up the period.
func TestOnce_Errors(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		once := every(time.Hour, m)
		for field, bad := range map[string]recipes.Once{"Manager": {}, "Name": {Manager: m}, "Period": every(0, m)} {
			requirelock.ConfigError(t, errOf(bad.Do(t.Context(), fail)), field)
		}
		requirelock.ConfigError(t, errOf(once.Do(t.Context(), nil)), "fn")
		requirelock.ConfigError(t, errOf(once.Do(t.Context(), fail, redlock.WithTTL(-1))), "ttl")
		requirelock.ConfigError(t, errOf(once.Do(t.Context(), fail, redlock.WithNoExpiry())), "auto_renew")
		require.ErrorIs(t, errOf(once.Do(timeout(t, 0), fail)), context.DeadlineExceeded)
		n.wantKeys("")
		n.each((*fakeredis.Node).Kill)
		require.ErrorIs(t, errOf(once.Do(t.Context(), fail)), redlock.ErrNoQuorum)
		n.each((*fakeredis.Node).Start)
		faketime.Sleep(2 * time.Second)
		wantStart(t, true)(once.Do(t.Context(), work(0)))
	})
}

// A caller that is canceled while it waits for the previous run leaves the period to a later one.
func TestOnce_CanceledWait(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		previous := n.hold("job")
		require.ErrorIs(t, errOf(every(time.Hour, n.manager()).Do(timeout(t, time.Second), fail)), context.DeadlineExceeded)
		require.NoError(t, previous.Unlock(t.Context()))
		wantStart(t, true)(every(time.Hour, n.manager()).Do(t.Context(), work(0)))
	})
}

// A crash does not block the next period if a node that had the run's long lock is down too.
func TestOnce_CrashWithNode(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ttl := redlock.WithTTL(time.Minute)
		n.nodes[0].Kill()
		p := n.start(redlock.Config{})
		require.NoError(t, errOf(p.m.TryLock(t.Context(), "job", ttl)))
		p.host.Crash()
		n.nodes[0].Start()
		n.nodes[1].Kill()
		ran, err := every(time.Hour, n.manager()).Do(t.Context(), work(0), ttl)
		require.NoError(t, err)
		require.Equal(t, "ran", ran, true)
	})
}

// The mark of a longer period does not block a shorter one, and only one caller replaces it.
func TestOnce_ShorterPeriod(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		wantStart(t, true)(every(24*time.Hour, n.manager()).Do(t.Context(), work(0)))
		managers := []*redlock.Manager{n.manager(), n.manager(), n.manager()}
		for range 3 {
			faketime.Sleep(time.Minute)
			var runs atomic.Int32
			var calls sync.WaitGroup
			for i, m := range managers {
				calls.Go(func() {
					faketime.Sleep(time.Duration(i) * roundTrip)
					if ran, err := every(time.Minute, m).Do(t.Context(), work(0)); ran && err == nil {
						runs.Add(1)
					}
				})
			}
			calls.Wait()
			require.Equal(t, "runs", runs.Load(), 1)
		}
	})
}

// WithWait sets how long a caller waits for the previous run, and Run reports that it is blocked.
func TestOnce_Wait(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		once := every(time.Minute, n.manager())
		previous := n.hold("job")
		start := time.Now()
		require.ErrorIs(t, errOf(once.Run(t.Context(), fail, redlock.WithWait(5*time.Second))), recipes.ErrBlocked)
		require.Between(t, "wait", time.Since(start), 5*time.Second, 6*time.Second)
		faketime.Sleep(time.Minute)
		time.AfterFunc(50*time.Second, func() { previous.Unlock(t.Context()) })
		wantStart(t, true)(once.Do(t.Context(), work(0), redlock.WithWait(time.Hour)))
	})
}

// Do and Run call their function as Manager.Do does.
func TestOnce_Callback(t *testing.T) {
	t.Run("Do", func(t *testing.T) { testCallback(t, inPeriod) })
	t.Run("Run", func(t *testing.T) {
		testCallback(t, func(ctx context.Context, m *redlock.Manager, fn job, opts ...redlock.LockOption) error {
			return errOf(every(time.Hour, m).Run(ctx, fn, opts...))
		})
	})
}

// A call that waits through an outage runs soon after its end.
func TestOnce_AfterOutage(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const outage = 50 * time.Millisecond
		n.each(func(node *fakeredis.Node) { node.FailWith("set", "OOM command not allowed") })
		time.AfterFunc(outage, func() { n.each(func(node *fakeredis.Node) { node.FailWith("set", "") }) })
		start := time.Now()
		wantStart(t, true)(every(time.Hour, n.manager()).Do(t.Context(), work(0), redlock.WithWait(time.Minute)))
		require.Between(t, "the time to run", time.Since(start), outage, 200*time.Millisecond)
	})
}

// A mark that an outage has delayed covers the other triggers of its period, and none of the next.
func TestOnce_LateMark(t *testing.T) {
	type scenario struct{ period, outage time.Duration }
	simulateEach(t, map[string]scenario{
		"within the third": {21 * time.Second, 5 * time.Second},
		"last retry":       {21 * time.Second, 7500 * time.Millisecond},
		"minute":           {time.Minute, 20500 * time.Millisecond},
	}, func(t *testing.T, n *network, s scenario) {
		late, other := every(s.period, n.manager()), every(s.period, n.manager())
		start := time.Now()
		n.each((*fakeredis.Node).Kill)
		time.AfterFunc(s.outage, func() { n.each((*fakeredis.Node).ReviveEmpty) })
		wantStart(t, true)(late.Do(t.Context(), work(0), redlock.WithWait(30*time.Second)))
		faketime.Sleep(s.period*2/3 - time.Since(start) - time.Second)
		wantStart(t, false)(other.Do(t.Context(), fail))
		faketime.Sleep(s.period - time.Since(start))
		wantStart(t, true)(late.Do(t.Context(), work(0)))
	})
}

// If the margin leaves no time for a late mark, the call reports the outage, and not a wrong Period.
func TestOnce_LateMarkMargin(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		once := every(30*time.Second, n.start(redlock.Config{TTL: time.Minute, Margin: 15 * time.Second}).m)
		n.each((*fakeredis.Node).Kill)
		err := errOf(once.Do(t.Context(), fail, redlock.WithWait(time.Minute)))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
	})
}

// A period whose mark Close has released runs elsewhere, and not here too.
func TestOnce_MarkManagerClosed(t *testing.T) {
	simulateEach(t, map[string]bool{"free": false, "after a wait": true}, func(t *testing.T, n *network, taken bool) {
		if taken {
			require.NoError(t, errOf(n.manager().TryLock(t.Context(), "job")))
		}
		marks := n.manager()
		closeMarks := func(redlock.LockEvent) { marks.Close(t.Context()) }
		hooks := redlock.WithHooks(redlock.Hooks{Acquired: closeMarks, Refused: closeMarks})
		once := every(time.Hour, n.start(redlock.Config{}, hooks).m)
		once.MarkManager = marks
		ran, err := once.Do(t.Context(), fail)
		require.Equal(t, "ran", ran, false)
		require.ErrorIs(t, err, redlock.ErrReleased)
		wantStart(t, true)(every(time.Hour, n.manager()).Do(t.Context(), work(0)))
	})
}

// A call that falls back to Config.TTL still waits for the previous run, for one and a half of its period's TTL.
func TestOnce_FallbackWaits(t *testing.T) {
	simulateEach(t, fallbacks, func(t *testing.T, n *network, cfg redlock.Config) {
		previous, err := n.manager().Lock(t.Context(), "job", redlock.WithTTL(time.Second), redlock.WithAutoRenew())
		require.NoError(t, err)
		time.AfterFunc(22*time.Second, func() { _ = previous.Unlock(t.Context()) })
		wantStart(t, true)(every(time.Minute, n.start(cfg).m).Run(t.Context(), work(0)))
	})
}

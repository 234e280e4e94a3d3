package recipes_test

import (
	"context"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

var guarded = redlock.Config{RestartGuard: 10 * time.Second}

// A trigger names the same run all day. marks is the MarkManager, and may be nil.
type trigger func(ctx context.Context, m, marks *redlock.Manager, fn job) (ran bool, err error)

var triggers = map[string]trigger{
	"Run": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Job{Manager: m, MarkManager: marks, Name: "job", Period: day}.Run(ctx, fn)
	},
	"RunAt": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Job{Manager: m, MarkManager: marks, Name: "job"}.RunAt(ctx, time.Now().Truncate(day), fn)
	},
	"RunKey": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Job{Manager: m, MarkManager: marks, Name: "job"}.RunKey(ctx, "key", fn)
	},
	"Once": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Once{Manager: m, MarkManager: marks, Name: "job", Period: day}.Do(ctx, fn)
	},
}

func notStarted(context.Context, *redlock.Lock) error { return recipes.ErrNotStarted }

// A job needs no second manager for a mark that outlasts the guard, or to remove one.
func TestMark_OutlastsGuard(t *testing.T) {
	for name, cfg := range map[string]redlock.Config{
		"default":   guarded,
		"short":     {TTL: 3 * time.Second, RestartGuard: 5 * time.Second},
		"AutoRenew": {RestartGuard: 10 * time.Second, AutoRenew: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
				m := n.admitted(cfg)
				require.ErrorIs(t, errOf(run(t.Context(), m, nil, notStarted)), recipes.ErrNotStarted)
				n.wantKeys("redlock:{fence}")
				wantStart(t, true)(run(t.Context(), m, nil, work(time.Minute)))
				faketime.Sleep(time.Minute)
				wantStart(t, false)(run(t.Context(), n.start(cfg).m, nil, fail))
			})
		})
	}
}

// A process with a MarkManager and one without see each other's marks.
func TestMark_MarkManager(t *testing.T) {
	for name, writer := range map[string]int{"written with it": 0, "written without it": 1} {
		t.Run(name, func(t *testing.T) {
			simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
				marks := []*redlock.Manager{n.manager(), nil}
				wantStart(t, true)(run(t.Context(), n.admitted(guarded), marks[writer], work(0)))
				faketime.Sleep(time.Minute)
				wantStart(t, false)(run(t.Context(), n.start(guarded).m, marks[1-writer], fail))
			})
		})
	}
}

// A run's lock stays guarded, so runs do not overlap after a loss of data that no manager has noticed.
func TestMark_RunLockGuarded(t *testing.T) {
	simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
		first, second := n.start(guarded), n.admitted(guarded)
		err := errOf(run(t.Context(), first.m, nil, func(_ context.Context, lock *redlock.Lock) error {
			faketime.Sleep(5 * roundTrip)
			n.each(func(node *fakeredis.Node) { first.host.Path(node).Blackhole(true) }) // a renewal would notice
			n.each((*fakeredis.Node).FlushAll)
			err := errOf(run(timeout(t, time.Second), second, nil, func(context.Context, *redlock.Lock) error {
				t.Error("two runs overlap")
				return nil
			}))
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.NoError(t, lock.Err())
			return errJob
		}))
		require.ErrorIs(t, err, errJob)
	})
}

// A lock that a user requests stays guarded, even with the note of a mark.
func TestMark_NoteGuarded(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m, note := n.admitted(guarded), redlock.WithOwnerNote(recipes.MarkNote)
		requirelock.ConfigError(t, errOf(m.TryLock(t.Context(), "a", note, redlock.WithTTL(day))), "ttl")
		requirelock.ConfigError(t, errOf(periodic(day, m).Run(t.Context(), fail, note, redlock.WithTTL(day))), "ttl")
		require.NoError(t, m.Ping(t.Context()))
		n.each((*fakeredis.Node).FlushAll)
		require.ErrorIs(t, errOf(m.TryLock(t.Context(), "a", note)), redlock.ErrNoQuorum)
	})
}

// While the guard is being raised, a mark may last longer than the old guard.
func TestMark_RaisedGuard(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		old, raised := n.admitted(guarded), n.start(redlock.Config{RestartGuard: time.Minute}).m
		wantStart(t, true)(every(time.Minute, raised).Do(t.Context(), work(0)))
		wantStart(t, false)(every(time.Minute, old).Do(t.Context(), fail))
	})
}

// A trigger waits for the end of a quarantine, as through any outage.
func TestMark_Quarantine(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m, wait := n.start(guarded).m, redlock.WithWait(30*time.Second)
		for _, run := range []func(context.Context, job, ...redlock.LockOption) (bool, error){
			periodic(day, m).Run, every(day, m).Do,
		} {
			n.each((*fakeredis.Node).StartEmpty)
			start := time.Now()
			wantStart(t, true)(run(t.Context(), work(0), wait))
			require.Between(t, "the time to run", time.Since(start), guarded.RestartGuard, 13*time.Second)
		}
	})
}

// Nodes that have lost their data grant a mark before the run's lock starts their quarantine. The error then
// names the mark, and the manager removes it after the quarantine.
func TestMark_BeforeQuarantine(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		once := every(day, n.admitted(guarded))
		n.each((*fakeredis.Node).FlushAll)
		err := errOf(once.Do(t.Context(), fail))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, `release "job:period"`)
		faketime.Sleep(guarded.RestartGuard + 3*time.Second)
		wantStart(t, true)(once.Do(t.Context(), work(0)))
	})
}

package recipes_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// keepRun returns a job that stores its run, which it takes from a derived context.
func keepRun(run *recipes.Run) job {
	return func(ctx context.Context, lock *redlock.Lock) error {
		*run, _ = recipes.RunFromContext(lock.Context(context.WithoutCancel(ctx)))
		return nil
	}
}

// The function of a job knows its run, whichever method has started it.
func TestRunFromContext(t *testing.T) {
	midnight := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	instant := midnight.Add(90*time.Minute + time.Millisecond)
	east := instant.In(time.FixedZone("east", 3600))
	at := func(ctx context.Context, j recipes.Job, fn job) (bool, error) { return j.RunAt(ctx, east, fn) }
	type row struct {
		period      time.Duration
		call        func(context.Context, recipes.Job, job) (bool, error)
		id, owner   string
		scheduledAt time.Time
	}
	simulateEach(t, map[string]row{
		"Run": {day, func(ctx context.Context, j recipes.Job, fn job) (bool, error) {
			return j.Run(ctx, fn, redlock.WithOwnerNote("cron"))
		}, "2000-01-01T00:00:00Z", "web (cron)", midnight},
		"RunAt":            {time.Hour, at, "2000-01-01T01:00:00Z", "web", midnight.Add(time.Hour)},
		"RunAt, no period": {0, at, "2000-01-01T01:30:00.001Z", "web", instant},
		"RunKey": {0, func(ctx context.Context, j recipes.Job, fn job) (bool, error) {
			return j.RunKey(ctx, "january", fn, redlock.WithToken("mine"))
		}, "january", "web", time.Time{}},
	}, func(t *testing.T, n *network, row row) {
		faketime.Sleep(2 * time.Hour)
		var got recipes.Run
		start := time.Now()
		m := n.start(redlock.Config{Owner: "web"}).m
		wantStart(t, true)(row.call(t.Context(), periodic(row.period, m), keepRun(&got)))
		require.Between(t, "StartedAt", got.StartedAt.Sub(start), 0, time.Since(start))
		require.Equal(t, "the run", got, recipes.Run{
			ID: row.id, ScheduledAt: row.scheduledAt, Owner: row.owner, StartedAt: got.StartedAt, State: recipes.Running,
		})
	})
}

// A late call of Run with AtLeastOnce tells its function the period for which it counts.
func TestRunFromContext_Late(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		job := recipes.Job{Manager: n.manager(), Name: "job", Period: time.Minute, AtLeastOnce: true}
		faketime.Sleep(50 * time.Second)
		failUntil(t, job, time.Now().Add(11*time.Second))
		var got recipes.Run
		wantStart(t, true)(job.Run(t.Context(), keepRun(&got)))
		require.Equal(t, "ID", got.ID, "2000-01-01T00:01:00Z")
	})
}

// The function of a Once has no run.
func TestRunFromContext_None(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		wantStart(t, true)(every(day, n.manager()).Do(t.Context(), func(ctx context.Context, _ *redlock.Lock) error {
			_, ok := recipes.RunFromContext(ctx)
			require.Equal(t, "has a run", ok, false)
			return nil
		}))
	})
}

// With the cursor of ExampleRunFromContext, every finished hour is exported once and in order, although the target is
// down for five hours. The status shows failures until then.
func TestRunFromContext_Cursor(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		start := time.Now().UTC()
		cursor, targetDown := start.Add(17*time.Minute), false
		var exported []int
		exportHour := func(_ context.Context, hour time.Time) error {
			if targetDown {
				return errJob
			}
			require.Equal(t, "the hour has ended", time.Since(hour) >= time.Hour, true)
			exported = append(exported, int(hour.Sub(start)/time.Hour))
			return nil
		}
		loadCursor := func(context.Context) (time.Time, error) { return cursor, nil }
		storeCursor := func(_ context.Context, next time.Time) error {
			cursor = next
			return nil
		}
		catchUp := func(ctx context.Context, _ *redlock.Lock) error {
			ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
			defer cancel()
			run, _ := recipes.RunFromContext(ctx)
			hour, err := loadCursor(ctx)
			if err != nil {
				return err
			}
			hour = hour.Truncate(time.Hour)
			for hour.Before(run.ScheduledAt) {
				if err := exportHour(ctx, hour); err != nil {
					return err
				}
				hour = hour.Add(time.Hour)
				if err := storeCursor(ctx, hour); err != nil {
					return err
				}
			}
			return nil
		}

		machines, failures := []*redlock.Manager{n.manager(), n.manager()}, 0
		for i := range 3 * 9 { // each hour has three triggers
			faketime.Sleep(time.Until(start.Add(time.Duration(i) * 20 * time.Minute)))
			targetDown = i/3 >= 2 && i/3 < 7
			export := recipes.Job{Manager: machines[i%2], Name: "job", Period: time.Hour, AtLeastOnce: true}
			if _, err := export.Run(t.Context(), catchUp); targetDown {
				require.ErrorIs(t, err, errJob)
				failures++
			} else {
				require.NoError(t, err)
				failures = 0
			}
			require.Equal(t, "failures", statusOf(t, export.Manager).ConsecutiveFailures, failures)
		}
		require.Equal(t, "the exported hours", fmt.Sprint(exported), "[0 1 2 3 4 5 6 7]")
	})
}

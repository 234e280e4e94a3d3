package gocronredlock

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// These tests pin the behavior of gocron that undocumented.go lists. If one fails after an upgrade,
// that file must change.

// A probe is a gocron.Locker and a gocron.Elector that passes the context of each call to a function.
type probe func(context.Context)

func (p probe) IsLeader(ctx context.Context) error {
	p(ctx)
	return nil
}

func (p probe) Lock(ctx context.Context, _ string) (gocron.Lock, error) {
	p(ctx)
	return run(func() {}), nil
}

func startScheduler(t *testing.T, options ...gocron.SchedulerOption) gocron.Scheduler {
	t.Helper()
	s, err := gocron.NewScheduler(options...)
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() { _ = s.Shutdown() })
	return s
}

func addJob(t *testing.T, s gocron.Scheduler, task any, options ...gocron.JobOption) gocron.Job {
	t.Helper()
	job, err := s.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(task), options...)
	require.NoError(t, err)
	return job
}

// An option is given the Scheduler that NewScheduler returns, and a global job option is chosen for each job.
func TestGocron_Options(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var given gocron.Scheduler
		records := map[any]bool{}
		s := startScheduler(t, perScheduler(func(s gocron.Scheduler) []gocron.SchedulerOption {
			given = s
			return []gocron.SchedulerOption{gocron.WithGlobalJobOptions(perJob(func(record any) gocron.JobOption {
				records[record] = true
				return gocron.WithName("chosen")
			}))}
		}))
		require.Equal(t, "the option's Scheduler", given, s)
		for range 2 {
			require.Equal(t, "Name", addJob(t, s, func() {}).Name(), "chosen")
		}
		require.Equal(t, "records", len(records), 2)
	})
}

// A job's record has the ID and the name that the Job reports, and shows whether the job has a context.
func TestGocron_Record(t *testing.T) {
	own := gocron.WithContext(context.Background())
	for name, c := range map[string]struct {
		global, job []gocron.JobOption
		anonymous   bool
	}{
		"default":        {},
		"WithName":       {job: []gocron.JobOption{gocron.WithName("report")}},
		"WithIdentifier": {job: []gocron.JobOption{gocron.WithIdentifier([16]byte{1})}},
		"WithContext":    {job: []gocron.JobOption{own}, anonymous: true},
		"global context": {global: []gocron.JobOption{own}, anonymous: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			seen := make(chan identity, 1)
			s := startScheduler(t, gocron.WithGlobalJobOptions(append(c.global, withIdentity())...),
				gocron.WithDistributedElector(probe(func(ctx context.Context) { seen <- identify(ctx) })))
			job := addJob(t, s, func() {}, c.job...)
			want := identity{job.ID(), job.Name()}
			if c.anonymous {
				want = identity{}
			}
			require.Equal(t, "identity with "+name, require.Receive(t, "IsLeader", seen), want)
		})
	}
}

// A record of another form is not read, which leaves its job anonymous.
func TestGocron_OtherRecord(t *testing.T) {
	type record[ID, Name, Context any] struct {
		id        ID      //nolint:unused // read by reflection
		name      Name    //nolint:unused // read by reflection
		parentCtx Context //nolint:unused // read by reflection
	}
	require.Equal(t, "reads the known form", readRecord(&record[[16]byte, string, context.Context]{}) != nil, true)
	for _, other := range []any{
		nil, new(int), &struct{}{},
		&record[string, string, context.Context]{},
		&record[[8]byte, string, context.Context]{},
		&record[[16]byte, *string, context.Context]{},
		&record[[16]byte, string, bool]{},
	} {
		require.Equal(t, fmt.Sprintf("reads %T", other), readRecord(other) != nil, false)
	}
}

// The stack of a Locker's call shows whether the scheduler limits its concurrent jobs.
func TestGocron_Slot(t *testing.T) {
	for name, c := range map[string]struct {
		option gocron.SchedulerOption
		want   bool
	}{
		"no limit":            {gocron.WithGlobalJobOptions(), false},
		"singleton mode":      {gocron.WithGlobalJobOptions(gocron.WithSingletonMode(gocron.LimitModeWait)), false},
		"LimitModeWait":       {gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait), true},
		"LimitModeReschedule": {gocron.WithLimitConcurrentJobs(1, gocron.LimitModeReschedule), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			seen := make(chan bool, 1)
			locker := probe(func(context.Context) { seen <- occupiesSlot() })
			addJob(t, startScheduler(t, c.option, gocron.WithDistributedLocker(locker)), func() {})
			require.Equal(t, "occupiesSlot with "+name, require.Receive(t, "Lock", seen), c.want)
		})
	}
}

// A scheduler that is shut down differs from one that is stopped and has no jobs.
func TestGocron_ShutDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startScheduler(t)
		require.NoError(t, s.StopJobs())
		require.Equal(t, "isShutDown after StopJobs", isShutDown(s), false)
		require.NoError(t, s.Shutdown())
		require.Equal(t, "isShutDown after Shutdown", isShutDown(s), true)
	})
}

// Every call for a job is given the task's context, which is canceled once the job is removed or stopped.
func TestGocron_Context(t *testing.T) {
	for name, end := range map[string]func(gocron.Scheduler) error{
		"RemoveJob": func(s gocron.Scheduler) error { return s.RemoveJob(s.Jobs()[0].ID()) },
		"StopJobs":  gocron.Scheduler.StopJobs,
		"Shutdown":  gocron.Scheduler.Shutdown,
	} {
		for _, elected := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",elected=", elected), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					seen := make(chan context.Context, 4)
					note := func(ctx context.Context) { seen <- ctx }
					option := gocron.WithDistributedLocker(probe(note))
					if elected {
						option = gocron.WithDistributedElector(probe(note))
					}
					s := startScheduler(t, option, gocron.WithGlobalJobOptions(withIdentity()))
					addJob(t, s, note)
					ctx := require.Receive(t, "the first call", seen)
					for _, call := range []string{"the first run", "the second call", "the second run"} {
						require.Equal(t, "the context of "+call, require.Receive(t, call, seen), ctx)
					}
					synctest.Wait()
					require.NoError(t, ctx.Err())
					require.NoError(t, end(s))
					require.Receive(t, "the cancellation", ctx.Done())
				})
			})
		}
	}
}

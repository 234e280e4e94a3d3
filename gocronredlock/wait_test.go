package gocronredlock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A job that is out of phase with its owner soon stops waiting, which occupies a slot of
// WithLimitConcurrentJobs.
func TestWait_OutOfPhase(t *testing.T) {
	withBoth(t, func(f *fleet) {
		f.start(0).add("job", gocron.DurationJob(time.Minute), 0)
		f.advanceTo(30)
		f.options = []gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait)}
		other := f.start(0).add("job", gocron.DurationJob(time.Minute), 0)
		for _, probe := range []struct{ second, queued int }{{91, 1}, {211, 0}} {
			f.advanceTo(float64(probe.second))
			job, err := other.s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func() {}))
			require.NoError(f.t, err)
			synctest.Wait()
			if n := other.s.JobsWaitingInQueue(); n != probe.queued {
				f.t.Errorf("%d jobs wait for the slot at second %d, want %d", n, probe.second, probe.queued)
			}
			require.NoError(f.t, other.s.RemoveJob(job.ID()))
		}
	})
}

// Runs that the owner skips, because one outlasts two periods, do not stop a follower from waiting.
func TestWait_AfterOverrun(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.start(2 * time.Second)
		overrun := gocron.NewTask(f.record, "job", func() { f.advanceTo(192) })
		_, err := owner.s.NewJob(everyMinute(), overrun, gocron.WithName("job"))
		require.NoError(f.t, err)
		f.advanceTo(75)
		f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(241)
		owner.stop()
		f.advanceTo(245)
		f.wantStarts("job", 62, 241)
	})
}

// A job that was out of phase waits again once an owner runs it just after its triggers.
func TestWait_BackInPhase(t *testing.T) {
	withBoth(t, func(f *fleet) {
		first := f.start(0).add("job", gocron.CronJob("30 * * * * *", true), 0)
		f.advanceTo(31)
		f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(181)
		second := f.start(2*time.Second).add("job", everyMinute(), 0)
		first.stop()
		f.advanceTo(200)
		require.NoError(f.t, second.s.Jobs()[0].RunNow()) // makes it the owner
		f.advanceTo(301)
		second.stop()
		f.advanceTo(305)
		f.wantStarts("job", 30, 90, 150, 200, 242, 301)
	})
}

// A waiting trigger ends with the owner's run, so a job costs few requests per period.
func TestWait_Requests(t *testing.T) {
	withElectors(t, func(f *fleet) {
		for range 3 {
			f.start(0).add("job", everyMinute(), 0)
		}
		f.advanceTo(119)
		before := f.requests.Load()
		f.advanceTo(135)
		require.Between(f.t, "requests per node", (f.requests.Load()-before)/3, 1, 26)
		f.wantStarts("job", 60, 120)
	})
}

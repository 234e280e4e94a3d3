package gocronredlock_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// drain starts a leader whose shutdown lasts from second 10 to 41, and a follower whose job "daily" is
// due at second 15.
func (f *fleet) drain() (follower *instance) {
	f.options = []gocron.SchedulerOption{gocron.WithStopTimeout(time.Minute)}
	leader := f.start(0).add("long", daily(1), 40*time.Second).add("daily", daily(15), 0)
	f.advanceTo(2)
	follower = f.start(0).add("daily", daily(15), 0)
	f.advanceTo(10)
	go func() {
		if err := errors.Join(leader.shutdown(), leader.m.Close(f.t.Context())); err != nil {
			f.t.Errorf("stopping the leader: %v", err)
		}
	}()
	return follower
}

// update replaces the instance's only job with an equal one.
func (in *instance) update(when gocron.JobDefinition, options ...gocron.JobOption) {
	job := in.s.Jobs()[0]
	task := gocron.NewTask(in.f.record, job.Name(), func() {})
	_, err := in.s.Update(job.ID(), when, task, append(options, gocron.WithName(job.Name()))...)
	require.NoError(in.f.t, err)
}

// A trigger waits for as long as the leader drains, and an instance that started after it does not
// get the leadership first.
func TestElector_Drain(t *testing.T) {
	withElectors(t, func(f *fleet) {
		f.drain()
		f.advanceTo(20)
		for range 3 {
			f.start(0).add("frequent", everySecond(), 0)
		}
		f.advanceTo(45)
		f.wantStarts("daily", 41)
	})
}

// A trigger that waits for a leader passes to the updated job, also just as the leader leaves.
func TestElector_UpdateWhileWaiting(t *testing.T) {
	for _, seconds := range [][]float64{{20}, {20, 20.05, 21}, {40.95}} {
		t.Run(fmt.Sprint(seconds), func(t *testing.T) {
			withElectors(t, func(f *fleet) {
				follower := f.drain()
				for _, second := range seconds {
					f.advanceTo(second)
					follower.update(daily(15))
				}
				f.advanceTo(55)
				f.wantStarts("daily", 41)
				follower.wantReports(0)
			})
		})
	}
}

// A trigger that passes to the updated job does not repeat a run that has started meanwhile.
func TestElector_UpdateAfterRun(t *testing.T) {
	withElectors(t, func(f *fleet) {
		leader := f.start(2*time.Second).add("job", everyMinute(), 0)
		f.advanceTo(70)
		follower := f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(121.95)
		follower.update(everyMinute())
		f.advanceTo(122.02)
		leader.stop()
		f.advanceTo(135)
		f.wantStarts("job", 62, 122)
		follower.wantReports(0)
	})
}

// A job whose context derives from another job's does not pass its trigger to that job.
func TestElector_DerivedContext(t *testing.T) {
	withElectors(t, func(f *fleet) {
		in := f.start(0)
		contexts := make(chan context.Context, 2)
		_, err := in.s.NewJob(daily(1), gocron.NewTask(func(ctx context.Context) { contexts <- ctx }))
		require.NoError(f.t, err)
		f.jobOptions = []gocron.JobOption{gocron.WithContext(require.Receive(f.t, "the first run", contexts))}
		in.add("child", daily(30), 0)
		f.advanceTo(2)
		require.NoError(f.t, f.q.Manager.ForceUnlock(f.t.Context(), "gocron:owner:leader:app"))
		leader, err := f.q.Manager.TryLock(f.t.Context(), "gocron:owner:leader:app", redlock.WithAutoRenew())
		require.NoError(f.t, err)
		f.advanceTo(31)
		in.s.RemoveByTags("child")
		require.NoError(f.t, leader.Unlock(f.t.Context()))
		f.advanceTo(45)
		if len(contexts) > 0 {
			f.t.Error("the first job ran again")
		}
		in.wantReports(1)
	})
}

// A waiting trigger that cannot be kept is reported, unless its own instance shuts down.
func TestElector_DroppedTrigger(t *testing.T) {
	changes := map[string]struct {
		apply   func(*instance)
		reports int64
	}{
		"RemoveJob":   {func(in *instance) { in.s.RemoveByTags("daily") }, 1},
		"StopJobs":    {func(in *instance) { require.NoError(in.f.t, in.s.StopJobs()) }, 1},
		"Shutdown":    {(*instance).stop, 0},
		"WithContext": {func(in *instance) { in.update(daily(15), gocron.WithContext(in.f.t.Context())) }, 1},
		"overtaken": {func(in *instance) {
			in.f.start(0).add("other", daily(22), 0)
			in.f.advanceTo(25)
			in.update(daily(15))
		}, 1},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			withElectors(t, func(f *fleet) {
				follower := f.drain()
				f.advanceTo(20)
				change.apply(follower)
				f.advanceTo(55)
				f.wantStarts("long", 1)
				follower.wantReports(change.reports)
			})
		})
	}
}

// A trigger that waits for a leader survives an outage that is shorter than the TTL.
func TestElector_DrainOutage(t *testing.T) {
	for _, outage := range [][2]float64{{20, 27}, {39, 44}} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			withElectors(t, func(f *fleet) {
				follower := f.drain()
				f.advanceTo(outage[0])
				follower.partitioned.Store(true)
				f.advanceTo(outage[1])
				follower.partitioned.Store(false)
				f.advanceTo(55)
				f.wantRuns("daily", 1)
			})
		})
	}
}

// After a longer outage the trigger is skipped, because the mark of its run may have expired unseen.
func TestElector_DrainLongOutage(t *testing.T) {
	withElectors(t, func(f *fleet) {
		follower := f.drain()
		f.start(0).add("daily", daily(15), 0)
		f.advanceTo(20)
		follower.partitioned.Store(true)
		f.advanceTo(60)
		follower.partitioned.Store(false)
		f.advanceTo(65)
		f.wantStarts("daily", 41)
		follower.wantReports(1)
	})
}

// A trigger that has waited for the leadership survives a failure to set its mark.
func TestElector_DrainMarkFails(t *testing.T) {
	withElectors(t, func(f *fleet) {
		follower := f.drain()
		follower.dropMarks.Store(true)
		f.advanceTo(43)
		f.wantRuns("daily", 0)
		follower.dropMarks.Store(false)
		f.advanceTo(55)
		f.wantRuns("daily", 1)
	})
}

// Jobs that share a name all run, and a frequent one does not cause a rare one to be repeated.
func TestElector_SharedName(t *testing.T) {
	withElectors(t, func(f *fleet) {
		start := func(lag time.Duration) *instance {
			in := f.start(lag)
			for job, when := range map[string]gocron.JobDefinition{"a": daily(15), "b": daily(15), "frequent": everySecond()} {
				_, err := in.s.NewJob(when, gocron.NewTask(f.record, job, func() {}))
				require.NoError(f.t, err)
			}
			return in
		}
		leader := start(0)
		start(4 * time.Second)
		f.advanceTo(17.5)
		leader.stop()
		f.advanceTo(30)
		f.wantStarts("a", 15)
		f.wantStarts("b", 15)
	})
}

// A shutdown loses no daily run beside a frequent job if the jobs have contexts of their own.
func TestElector_OwnContext(t *testing.T) {
	withElectors(t, func(f *fleet) {
		f.jobOptions = []gocron.JobOption{gocron.WithContext(f.t.Context())}
		start := func() *instance {
			return f.start(0).add("early", daily(5), 0).add("daily", daily(25), 0).add("frequent", everySecond(), 0)
		}
		leader := start()
		f.advanceTo(1.5)
		start()
		f.advanceTo(20.1)
		leader.stop()
		f.advanceTo(30)
		f.wantStarts("daily", 25)
		f.wantSpacing("frequent", 499*time.Millisecond, 1501*time.Millisecond)
	})
}

// A frequent job does not cause a removed one to be repeated if both have contexts of their own.
func TestElector_OwnContextRemoved(t *testing.T) {
	withElectors(t, func(f *fleet) {
		f.jobOptions = []gocron.JobOption{gocron.WithContext(f.t.Context())}
		leader := f.start(0).add("daily", daily(15), 0).add("frequent", everySecond(), 0)
		f.start(4*time.Second).add("daily", daily(15), 0).add("frequent", everySecond(), 0)
		f.advanceTo(15.5)
		leader.s.RemoveByTags("daily")
		f.advanceTo(17.5)
		leader.stop()
		f.advanceTo(30)
		f.wantStarts("daily", 15)
	})
}

// Electors with different names do not compete.
func TestElector_Names(t *testing.T) {
	withElectors(t, func(f *fleet) {
		f.start(0).add("first", everyMinute(), 0)
		f.name = "other"
		f.start(0).add("second", everyMinute(), 0)
		f.advanceTo(70)
		f.wantStarts("first", 60)
		f.wantStarts("second", 60)
	})
}

// No option frees a job from the leader, and gocron calls no locker.
func TestElector_IgnoresLockers(t *testing.T) {
	unusable := struct{ gocron.Locker }{} // panics if it is called
	options := map[string][]gocron.JobOption{
		"scheduler":  nil,
		"own":        {gocron.WithDistributedJobLocker(unusable)},
		"disabled":   {gocron.WithDisabledDistributedJobLocker(true)},
		"ownContext": {gocron.WithDisabledDistributedJobLocker(true), gocron.WithContext(context.Background())},
	}
	for name, jobOptions := range options {
		t.Run(name, func(t *testing.T) {
			withElectors(t, func(f *fleet) {
				f.options = []gocron.SchedulerOption{gocron.WithDistributedLocker(unusable)}
				f.jobOptions = jobOptions
				leader := f.pair(0)
				f.advanceTo(115)
				leader.stop()
				f.advanceTo(130)
				f.wantStarts("job", 60, 122)
			})
		})
	}
}

// An Elector keeps a context that an earlier option gave to all jobs.
func TestElector_GlobalContext(t *testing.T) {
	withElectors(t, func(f *fleet) {
		type key struct{}
		in := &instance{f: f, m: f.q.Manager}
		var err error
		in.s, err = gocron.NewScheduler(
			gocron.WithGlobalJobOptions(gocron.WithContext(context.WithValue(f.t.Context(), key{}, "kept"))), in.adapter())
		require.NoError(f.t, err)
		values := make(chan any, 1)
		_, err = in.s.NewJob(daily(1), gocron.NewTask(func(ctx context.Context) { values <- ctx.Value(key{}) }))
		require.NoError(f.t, err)
		in.s.Start()
		require.Equal(f.t, "the value in the job's context", require.Receive(f.t, "the run", values), "kept")
		require.NoError(f.t, in.shutdown())
	})
}

// A job that only a follower has runs nowhere. That is not reported, because a busy leader looks the same.
func TestElector_MissingJob(t *testing.T) {
	withElectors(t, func(f *fleet) {
		f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(61)
		follower := f.start(0).add("extra", everyMinute(), 0)
		f.advanceTo(200)
		f.wantStarts("job", 60, 120, 180)
		f.wantRuns("extra", 0)
		follower.wantReports(0)
	})
}

// A job is not reported because the leader has no free slot for it.
func TestElector_BusyLeader(t *testing.T) {
	withElectors(t, func(f *fleet) {
		f.options = []gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait)}
		f.start(0).add("long", daily(1), 40*time.Second).add("daily", daily(15), 0)
		follower := f.start(2*time.Second).add("long", daily(1), 40*time.Second).add("daily", daily(15), 0)
		f.advanceTo(45)
		f.wantStarts("daily", 41)
		follower.wantReports(0)
	})
}

// A job that the leader has is not reported, although it is in another phase, starts at once, runs once or overruns.
func TestElector_NoFalseReport(t *testing.T) {
	withElectors(t, func(f *fleet) {
		start := func() *instance {
			f.jobOptions = nil
			in := f.start(0).add("phase", gocron.DurationJob(time.Minute), 0).add("long", everyMinute(), 150*time.Second)
			in.add("every", gocron.CronJob("@every 1m", false), 0)
			in.add("once", gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), 0)
			f.jobOptions = []gocron.JobOption{gocron.WithStartAt(gocron.WithStartImmediately())}
			return in.add("immediate", everyMinute(), 0)
		}
		start()
		f.advanceTo(25)
		follower := start()
		f.advanceTo(600)
		f.wantStarts("once", 0)
		follower.wantReports(0)
	})
}

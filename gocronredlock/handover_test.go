package gocronredlock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Replacing or restarting a frequent job loses no run, alone or beside another instance.
func TestHandover_SameInstance(t *testing.T) {
	changes := map[string]func(*instance){
		"Update": func(in *instance) {
			task := gocron.NewTask(in.f.record, "job", func() {})
			_, err := in.s.Update(in.s.Jobs()[0].ID(), everySecond(), task, gocron.WithName("job"))
			require.NoError(in.f.t, err)
		},
		"StopJobs": func(in *instance) {
			require.NoError(in.f.t, in.s.StopJobs())
			in.s.Start()
		},
		"RemoveJob": func(in *instance) {
			require.NoError(in.f.t, in.s.RemoveJob(in.s.Jobs()[0].ID()))
			in.add("job", everySecond(), 0)
		},
	}
	for name, change := range changes {
		for _, size := range []int{1, 2} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				withBoth(t, func(f *fleet) {
					var all []*instance
					for range size {
						all = append(all, f.start(0).add("job", everySecond(), 0))
					}
					for i, second := range []float64{3.5, 4.5, 7.9} {
						f.advanceTo(second)
						change(all[i%size])
					}
					f.advanceTo(9.9)
					f.wantStarts("job", 1, 2, 3, 4, 5, 6, 7, 8, 9)
				})
			})
		}
	}
}

// Whenever the owner shuts down, and whichever clock is ahead, a daily job runs once and a frequent
// one continues.
func TestHandover_Sweep(t *testing.T) {
	for _, lags := range [][2]time.Duration{{0, 0}, {0, 2300 * time.Millisecond}, {2300 * time.Millisecond, 0}} {
		for _, second := range []float64{10.1, 15.1, 17.2} {
			t.Run(fmt.Sprint(lags, second), func(t *testing.T) {
				withBoth(t, func(f *fleet) {
					owner := f.start(lags[0]).add("daily", daily(15), 0).add("frequent", everySecond(), 0)
					if !f.elected { // make it the owner of the daily job
						f.runNow(owner, "daily")
					}
					f.advanceTo(4.6)
					f.start(lags[1]).add("daily", daily(15), 0).add("frequent", everySecond(), 0)
					f.advanceTo(second)
					owner.stop()
					f.advanceTo(20)
					f.wantRuns("daily", 1)
					f.wantSpacing("frequent", 499*time.Millisecond, 1501*time.Millisecond)
				})
			})
		}
	}
}

// A rolling restart of three instances with skewed clocks loses and repeats nothing.
func TestHandover_RollingRestart(t *testing.T) {
	for _, begin := range []float64{52.6, 59.5} {
		t.Run(fmt.Sprint(begin), func(t *testing.T) {
			withBoth(t, func(f *fleet) {
				start := func(i int) *instance {
					return f.start([]time.Duration{1200, 0, 2700}[i]*time.Millisecond).
						add("second", everySecond(), 0).add("minute", everyMinute(), 0).add("daily", daily(58), 0).
						add("duration", gocron.DurationJob(4*time.Second), 0)
				}
				f.advanceTo(38) // early enough to measure every period below the TTL
				all := []*instance{start(0), start(1), start(2)}
				for i, in := range all {
					f.advanceTo(begin + 5*float64(i))
					in.stop()
					start(i)
				}
				f.advanceTo(begin + 15)
				f.wantRuns("daily", 1)
				f.wantRuns("minute", 1)
				f.wantSpacing("second", 499*time.Millisecond, 1501*time.Millisecond)
				f.wantSpacing("duration", 1999*time.Millisecond, 6001*time.Millisecond)
			})
		})
	}
}

// A lone instance's replacement continues a frequent job with its first trigger.
func TestHandover_Restart(t *testing.T) {
	withBoth(t, func(f *fleet) {
		first := f.start(0).add("job", everySecond(), 0)
		f.advanceTo(3.5)
		first.stop()
		f.start(0).add("job", everySecond(), 0)
		f.advanceTo(5.5)
		f.wantStarts("job", 1, 2, 3, 4, 5)
	})
}

// A trigger waits for the lock of an owner that has just crashed.
func TestHandover_Crash(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(0)
		f.advanceTo(119)
		owner.partitioned.Store(true)
		f.advanceTo(140)
		f.wantRuns("job", 2)
	})
}

// A run that is due soon after the run that delayed a shutdown is not lost.
func TestHandover_AfterLongRun(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(55 * time.Second)
		f.advanceTo(110)
		owner.stop()
		f.advanceTo(130)
		f.wantStarts("job", 60, 122)
	})
}

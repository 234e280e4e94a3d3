package gocronredlock_test

import (
	"context"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// If the owner vanishes during a run, that run is canceled and the next one starts on time.
func TestFault_Crash(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(time.Hour)
		f.advanceTo(110)
		owner.partitioned.Store(true)
		f.advanceTo(190)
		f.wantStarts("job", 60, 122)
	})
}

// Nothing runs without a quorum, and the job continues afterwards.
func TestFault_Outage(t *testing.T) {
	withBoth(t, func(f *fleet) {
		f.pair(0)
		f.advanceTo(119)
		f.q.StopNode(0)
		f.q.StopNode(1)
		f.advanceTo(150)
		f.q.StartNode(0)
		f.advanceTo(190)
		f.wantStarts("job", 60, 180)
	})
}

// Despite WithWait, the adapter skips a run that is due in an outage. A Job with that option waits, and runs it.
func TestFault_WithWait(t *testing.T) {
	withBoth(t, func(f *fleet) {
		wait := redlock.WithWait(time.Minute)
		f.lockOpts = []redlock.LockOption{wait}
		owner := f.pair(0)

		plain, err := gocron.NewScheduler()
		require.NoError(f.t, err)
		defer plain.Shutdown()
		job := recipes.Job{Manager: owner.m, Name: "recipe", Period: time.Minute}
		_, err = plain.NewJob(everyMinute(), gocron.NewTask(func(ctx context.Context) {
			job.Run(ctx, func(context.Context, *redlock.Lock) error {
				f.record(job.Name, func() {})
				return nil
			}, wait)
		}))
		require.NoError(f.t, err)
		plain.Start()

		f.advanceTo(119)
		f.q.StopNode(0)
		f.q.StopNode(1)
		f.advanceTo(150)
		f.q.StartNode(0)
		f.q.StartNode(1)
		f.advanceTo(190)
		f.wantStarts("job", 60, 180)
		f.wantRuns(job.Name, 3)
	})
}

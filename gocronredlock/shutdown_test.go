package gocronredlock_test

import (
	"context"
	"testing"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// A successor whose clock is behind does not repeat the run that preceded a shutdown.
func TestShutdown_AfterRun(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(0)
		f.advanceTo(61)
		require.NoError(f.t, owner.shutdown())
		require.NoError(f.t, owner.m.Close(f.t.Context()))
		f.advanceTo(130)
		f.wantStarts("job", 60, 122)
	})
}

// A shutdown just before a trigger does not lose that run.
func TestShutdown_BeforeRun(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(0)
		f.advanceTo(119)
		require.NoError(f.t, owner.shutdown())
		f.advanceTo(130)
		f.wantStarts("job", 60, 122)
	})
}

// A shutdown cancels a running task, unless the task has removed that cancellation from the adapter's context.
func TestShutdown_DuringRun(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.start(0)
		canceled, finished := make(chan error, 1), make(chan error, 1)
		task := gocron.NewTask(func(ctx context.Context) {
			plain, cancel := owner.context(ctx, "job")
			defer cancel()
			lasting, cancel := owner.context(context.WithoutCancel(ctx), "job")
			defer cancel()
			f.advanceTo(65)
			canceled <- plain.Err()
			finished <- lasting.Err()
		})
		_, err := owner.s.NewJob(everyMinute(), task, gocron.WithName("job"))
		require.NoError(f.t, err)
		f.advanceTo(61)
		require.NoError(f.t, owner.shutdown())
		require.ErrorIs(f.t, require.Receive(f.t, "the task", canceled), context.Canceled)
		require.NoError(f.t, require.Receive(f.t, "the task", finished))
	})
}

// Shutdown reports that it cannot release the leadership.
func TestShutdown_NoQuorum(t *testing.T) {
	withElectors(t, func(f *fleet) {
		leader := f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(61)
		f.q.StopNode(0)
		f.q.StopNode(1)
		require.ErrorIs(f.t, leader.shutdown(), redlock.ErrNoQuorum)
	})
}

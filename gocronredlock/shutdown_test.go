package gocronredlock_test

import (
	"testing"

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

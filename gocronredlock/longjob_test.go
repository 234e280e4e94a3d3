package gocronredlock_test

import (
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A job that outlasts its period overlaps neither on its owner nor across a change of owner.
func TestLongJob_NoOverlap(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(65 * time.Second)
		f.advanceTo(239)
		require.NoError(f.t, owner.shutdown())
		f.advanceTo(310)
		f.wantStarts("job", 60, 180, 302)
	})
}

// A job that outlasts gocron's stop timeout stays protected.
func TestLongJob_StopTimeout(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(100 * time.Second)
		f.advanceTo(70)
		for range 2 {
			require.ErrorIs(f.t, owner.shutdown(), gocron.ErrStopJobsTimedOut)
		}
		f.advanceTo(170)
		if f.elected {
			require.NoError(f.t, owner.m.Close(f.t.Context()))
		}
		f.advanceTo(190)
		f.wantStarts("job", 60, 182)
	})
}

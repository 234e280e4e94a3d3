package gocronredlock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// names returns the resources of the ownership and of the mark of "job", as docs/wire.md lists them.
func (f *fleet) names() (owner, mark string) {
	if f.elected {
		return "gocron:owner:leader:app", "gocron:started:leader:app:job:job"
	}
	return "gocron:owner:job:job", "gocron:started:job:job"
}

// The ownership and the mark have their documented names, and the mark outlasts its owner for the TTL.
func TestMark_Names(t *testing.T) {
	withBoth(t, func(f *fleet) {
		ownerName, markName := f.names()
		owner := f.start(0).add("job", everySecond(), 0)
		f.advanceTo(15.5)
		requirelock.Taken(f.t, f.q.Manager, ownerName)
		owner.stop()
		f.advanceTo(23.9)
		requirelock.Taken(f.t, f.q.Manager, markName)
	})
}

// A mark whose stamp cannot be read, as when the nodes disagree on it, counts as the run of the trigger.
func TestMark_NoStamp(t *testing.T) {
	for _, leave := range []float64{61, 71} {
		t.Run(fmt.Sprint(leave), func(t *testing.T) {
			withBoth(t, func(f *fleet) {
				ownerName, markName := f.names()
				f.start(2*time.Second).add("job", everyMinute(), 0)
				f.advanceTo(60)
				owner, err := f.q.Manager.TryLock(f.t.Context(), ownerName, redlock.WithAutoRenew())
				require.NoError(f.t, err)
				_, err = f.q.Manager.TryLock(f.t.Context(), markName)
				require.NoError(f.t, err)
				f.advanceTo(leave)
				require.NoError(f.t, owner.Unlock(f.t.Context()))
				f.advanceTo(130)
				f.wantStarts("job", 122)
			})
		})
	}
}

// A stamp in the stored format is read: once its window has passed, its mark keeps no trigger from running.
func TestMark_Stamp(t *testing.T) {
	withBoth(t, func(f *fleet) {
		_, markName := f.names()
		f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(55)
		stamp := redlock.WithToken("gocron other 10000000000 1000000000 random") // lifetime and window in nanoseconds
		_, err := f.q.Manager.TryLock(f.t.Context(), markName, stamp)
		require.NoError(f.t, err)
		f.advanceTo(70)
		f.wantStarts("job", 60)
	})
}

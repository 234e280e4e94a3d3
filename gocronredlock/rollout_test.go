package gocronredlock_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/gocronredlock/testdata/released"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

func (in *instance) releasedAdapter() gocron.SchedulerOption {
	if in.f.elected {
		elector, err := released.NewElector(in.m, in.f.name)
		require.NoError(in.f.t, err)
		in.shutdown = func() error { return elector.Shutdown(context.Background(), in.s) }
		in.context = func(ctx context.Context, _ string) (context.Context, context.CancelFunc) {
			return elector.Context(ctx)
		}
		return elector.Option()
	}
	locker, err := released.NewLocker(in.m)
	require.NoError(in.f.t, err)
	in.shutdown = sync.OnceValue(func() error { return in.s.Shutdown() })
	in.context = locker.Context
	return gocron.WithDistributedLocker(locker)
}

// No trigger runs twice when a job passes from the released version to this one or back, whichever
// clock is ahead, and whether the owner leaves between the two triggers or after the mark has expired.
func TestRollout_Sweep(t *testing.T) {
	for _, oldFirst := range []bool{true, false} {
		for _, lags := range [][2]time.Duration{{0, 4 * time.Second}, {4 * time.Second, 0}} {
			for _, leave := range []float64{121, 133} {
				t.Run(fmt.Sprint(oldFirst, lags, leave), func(t *testing.T) {
					withBoth(t, func(f *fleet) {
						f.released = oldFirst
						owner := f.start(lags[0]).add("job", everyMinute(), 0)
						f.advanceTo(70)
						f.released = !oldFirst
						f.start(lags[1]).add("job", everyMinute(), 0)
						f.advanceTo(leave)
						owner.stop()
						f.advanceTo(190)
						if skipped := !oldFirst && lags[0] > 0 && leave == 121; skipped { // it does not wait
							f.wantRuns("job", 2)
							return
						}
						f.wantRuns("job", 3)
						f.wantSpacing("job", 55*time.Second, 65*time.Second)
					})
				})
			}
		}
	}
}

// earlierNames returns the names of the owner lock and the mark that earlier versions use for "job".
func (f *fleet) earlierNames() (owner, mark string) {
	if f.elected {
		return "gocron:owner:leader:app", "gocron:started:leader:app"
	}
	return "gocron:owner:job:job", "gocron:started:job:job"
}

// A run of an earlier version is not repeated, even if its mark expires before it leaves.
func TestRollout_EarlierOwner(t *testing.T) {
	for _, leave := range []float64{61, 71} {
		t.Run(fmt.Sprint(leave), func(t *testing.T) {
			withBoth(t, func(f *fleet) {
				ownerName, markName := f.earlierNames()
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

// A successor of an earlier version finds a mark that lasts for the TTL.
func TestRollout_EarlierSuccessor(t *testing.T) {
	withBoth(t, func(f *fleet) {
		_, markName := f.earlierNames()
		owner := f.start(0).add("job", everySecond(), 0)
		f.advanceTo(15.5)
		owner.stop()
		f.advanceTo(23.9)
		requirelock.Taken(f.t, f.q.Manager, markName)
	})
}

package gocronredlock_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/redlock-go/redlock/gocronredlock"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A Locker reports a waiting trigger that an update drops with an error other than ErrTaken.
func TestLocker_UpdateWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start(2*time.Second).add("job", everyMinute(), 0)
		f.advanceTo(70)
		locker, err := gocronredlock.NewLocker(f.q.Manager)
		require.NoError(f.t, err)
		f.advanceTo(120)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err = locker.Lock(ctx, "job")
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, redlock.ErrTaken)
	})
}

// Removing a job passes that job, and no other, to another instance.
func TestLocker_RemoveJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		owner := f.start(0).add("removed", everyMinute(), 0).add("kept", everyMinute(), 0)
		f.start(2*time.Second).add("removed", everyMinute(), 0).add("kept", everyMinute(), 0)
		f.advanceTo(90)
		owner.s.RemoveByTags("removed")
		f.advanceTo(130)
		f.wantStarts("removed", 60, 122)
		f.wantStarts("kept", 60, 120)
	})
}

// The lock options apply to the job's lock. Lock fails while a run is in progress, and succeeds after Unlock.
func TestLocker_Lock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := redlocktest.New(t, 3).Manager
		locker, err := gocronredlock.NewLocker(m, redlock.WithTTL(time.Minute))
		require.NoError(t, err)
		for range 2 {
			run, err := locker.Lock(t.Context(), "job")
			require.NoError(t, err)
			state, err := m.Inspect(t.Context(), "gocron:owner:job:job")
			require.NoError(t, err)
			require.Between(t, "Remaining", state.Remaining, 59*time.Second, time.Minute)

			_, err = locker.Lock(t.Context(), "job")
			require.ErrorIs(t, err, redlock.ErrTaken)
			require.NoError(t, run.Unlock(t.Context()))
		}
	})
}

// The caller of Lock may reuse the memory of the name.
func TestLocker_ReusedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker, err := gocronredlock.NewLocker(redlocktest.New(t, 3).Manager)
		require.NoError(t, err)
		name := []byte("job")
		_, err = locker.Lock(t.Context(), unsafe.String(&name[0], len(name)))
		require.NoError(t, err)
		clear(name)
		ctx, cancel := locker.Context(t.Context(), "job")
		defer cancel()
		require.NoError(t, context.Cause(ctx))
	})
}

// Nobody owns a job during the margin after WithMaxHold.
func TestLocker_Margin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		m, err := redlock.New(redlock.Config{Nodes: q.Nodes(), TTL: time.Minute, Margin: 20 * time.Second})
		require.NoError(t, err)
		defer m.Close(t.Context())
		locker, err := gocronredlock.NewLocker(m, redlock.WithMaxHold(time.Minute))
		require.NoError(t, err)
		run, err := locker.Lock(t.Context(), "job")
		require.NoError(t, err)
		require.NoError(t, run.Unlock(t.Context()))

		faketime.Advance(time.Minute + time.Second)
		start := time.Now()
		_, err = locker.Lock(t.Context(), "job")
		require.NoError(t, err)
		require.Between(t, "delay of the next run", time.Since(start), 19*time.Second, 20*time.Second)
	})
}

package recipes_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// The loss of any lock cancels the function, leaves the others held, and does not look like a shutdown.
func TestDoAll_Lost(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		for lost, others := range map[string]string{"a": "b c", "b": "a c", "c": "a b"} {
			err := recipes.DoAll(timeout(t, time.Minute), n.manager(), abc, func(ctx context.Context, g *recipes.Group) error {
				require.NoError(t, n.manager().ForceUnlock(ctx, lost))
				require.Receive(t, "the cancellation", ctx.Done())
				require.ErrorIs(t, g.Err(), redlock.ErrLost)
				n.wantKeys(others)
				return errors.Join(errJob, ctx.Err())
			})
			require.ErrorIs(t, err, redlock.ErrLost, errJob)
			require.NotErrorIs(t, err, context.Canceled)
			n.wantKeys("")
		}
	})
}

// A panic releases the locks.
func TestDoAll_Panic(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		defer func() {
			require.Equal(t, "panic", recover(), any(errJob))
			n.wantKeys("")
		}()
		recipes.DoAll(t.Context(), n.manager(), abc, func(context.Context, *recipes.Group) error { panic(errJob) })
	})
}

// A failed release is reported together with the function's error.
func TestDoAll_ReleaseFails(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		err := recipes.DoAll(t.Context(), n.manager(), abc, func(context.Context, *recipes.Group) error {
			n.each((*fakeredis.Node).Kill)
			return errJob
		})
		require.ErrorIs(t, err, errJob, redlock.ErrReleaseFailed, redlock.ErrNoQuorum)
	})
}

// The error of a large group is short, and still matches a cause that only the last lock has.
func TestDoAll_LargeGroup(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		err := recipes.DoAll(t.Context(), n.manager(), numbered("r", 500), func(ctx context.Context, g *recipes.Group) error {
			last := g.Locks()[499]
			require.NoError(t, n.manager().ForceUnlock(ctx, last.Resource()))
			require.Receive(t, "the loss", last.Done())
			n.rejectRenewals()
			faketime.Sleep(time.Minute) // the other locks expire
			return errJob
		})
		require.Between(t, "length of the error", len(err.Error()), 1, 4000)
		require.ErrorIs(t, err, errJob, redlock.ErrReleaseFailed, redlock.ErrExpired, redlock.ErrLost)
		require.ErrorContains(t, err, errJob.Error(), "MISCONF", "497 more")
	})
}

// DoAll calls its function as Manager.Do does.
func TestDoAll_Callback(t *testing.T) { testCallback(t, inGroup) }

// Until the function begins, Close releases a group at once, even from the hook of one of its locks.
func TestDoAll_CloseInHook(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		var m *redlock.Manager
		m = n.start(redlock.Config{}, redlock.WithHooks(redlock.Hooks{Acquired: func(e redlock.LockEvent) {
			if e.Resource == "b" {
				require.NoError(t, m.Close(timeout(t, time.Minute)))
			}
		}})).m
		require.ErrorIs(t, inGroup(t.Context(), m, fail, redlock.WithWait(0)), redlock.ErrClosed)
		n.wantKeys("")
	})
}

// The wait for a grace period counts toward the wait for the holder.
func TestDoAll_WaitAfterGrace(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const wait = 3500 * time.Millisecond
		n.hold("a")
		n.each((*fakeredis.Node).Start)
		start := time.Now()
		require.ErrorIs(t, inGroup(t.Context(), n.manager(), fail, redlock.WithWait(wait)), redlock.ErrTaken)
		require.Between(t, "the wait", time.Since(start), wait, wait+10*roundTrip)
	})
}

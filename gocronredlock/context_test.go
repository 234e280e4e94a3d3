package gocronredlock_test

import (
	"context"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// An instance that owns nothing gets a canceled context.
func TestContext_NotOwner(t *testing.T) {
	withBoth(t, func(f *fleet) {
		ctx, cancel := f.start(0).context(f.t.Context(), "job")
		defer cancel()
		require.ErrorIs(f.t, context.Cause(ctx), redlock.ErrNotHeld)
	})
}

// The owner's context is canceled by its parent, by its cancel function, and by the loss of the lock.
func TestContext_Owner(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(61)
		ctx, cancel := owner.context(f.t.Context(), "job")
		require.NoError(f.t, ctx.Err())
		cancel()
		require.ErrorIs(f.t, ctx.Err(), context.Canceled)

		parent, cancelParent := context.WithCancel(f.t.Context())
		ctx, cancel = owner.context(parent, "job")
		defer cancel()
		cancelParent()
		require.ErrorIs(f.t, ctx.Err(), context.Canceled)

		ctx, cancel = owner.context(f.t.Context(), "job")
		defer cancel()
		f.q.Advance(time.Minute)
		require.Receive(f.t, "the cancellation", ctx.Done())
		require.ErrorIs(f.t, context.Cause(ctx), redlock.ErrLost)
	})
}

// Once the owner's lock has ended, its contexts are canceled without delay, including new ones.
func TestContext_Ended(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(61)
		earlier, cancel := owner.context(f.t.Context(), "job")
		defer cancel()
		require.NoError(f.t, earlier.Err())
		for _, lock := range owner.m.Held() {
			require.NoError(f.t, lock.Detach())
		}
		require.ErrorIs(f.t, context.Cause(earlier), redlock.ErrReleased)
		later, cancel := owner.context(f.t.Context(), "job")
		defer cancel()
		require.ErrorIs(f.t, context.Cause(later), redlock.ErrReleased)
	})
}

// WithMaxHold counts from the start of the ownership, and not from that of the latest run.
func TestContext_MaxHold(t *testing.T) {
	withBoth(t, func(f *fleet) {
		f.lockOpts = []redlock.LockOption{redlock.WithMaxHold(70 * time.Second)}
		owner := f.start(0).add("job", everyMinute(), 0)
		f.advanceTo(121)
		ctx, cancel := owner.context(f.t.Context(), "job")
		defer cancel()
		require.NoError(f.t, ctx.Err())
		f.advanceTo(131)
		require.ErrorIs(f.t, context.Cause(ctx), redlock.ErrExpired)
		f.advanceTo(181)
		f.wantStarts("job", 60, 120, 180)
	})
}

package redlock_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const diskFull = "MISCONF Errors writing to the AOF file: No space left on device"

// requireExpiry requires that err reports an expiry, and does not match the error of a renewal.
func requireExpiry(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, redlock.ErrExpired)
	require.NotErrorIs(t, err, redlock.ErrNoQuorum)
	if errors.As(err, new(*redlock.ConfigError)) || errors.As(err, new(*redlock.QuorumError)) {
		t.Fatalf("error = %v, want neither a *ConfigError nor a *QuorumError", err)
	}
}

// After a failed renewal, the calls on an expired lock and the log name its error. The lock's own error stays bare.
func TestRenew_CauseOfExpiry(t *testing.T) {
	t.Parallel()
	replies := map[string]string{"MISCONF": diskFull, "NOPERM": "NOPERM no permissions to run the 'evalsha' command"}
	rig.ForEachCase(t, 1, redlock.Config{}, replies, func(t *testing.T, r *rig.Rig, reply string) {
		var log strings.Builder
		var o hookRecorder
		m := r.NewManager(redlock.Config{},
			redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), redlock.WithHooks(o.hooks()))
		lock := r.MustLock(m, "a", redlock.WithAutoRenew())
		r.Nodes[0].FailWith("evalsha", reply)
		faketime.Advance(time.Minute)

		_, isHeldErr := lock.IsHeld(t.Context())
		for _, err := range []error{
			isHeldErr, lock.Extend(t.Context(), 0), lock.ExtendBy(t.Context(), time.Second),
			lock.Unlock(t.Context()), lock.Unlock(rig.CanceledContext(t)),
		} {
			requireExpiry(t, err)
			require.ErrorContains(t, err, reply)
		}
		_, warning, _ := strings.Cut(log.String(), "lock expired or was lost")
		require.Equal(t, "the cause is in the warning "+warning, strings.Contains(warning, reply), true)

		require.Equal(t, "Err", lock.Err(), redlock.ErrExpired)
		require.Equal(t, "Cause", context.Cause(lock.Context(t.Context())), redlock.ErrExpired)
		require.Equal(t, "Err of Lost", o.locks["lost"].Err, redlock.ErrExpired)
	})
}

// A renewal or an Extend that succeeds clears the cause, so that it is not blamed for a later expiry.
func TestRenew_CauseCleared(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]func(*rig.Rig, *redlock.Lock){
		"renewal": func(*rig.Rig, *redlock.Lock) { faketime.Advance(time.Second) },
		"Extend":  func(r *rig.Rig, lock *redlock.Lock) { r.MustExtend(lock, 0) },
	}, func(t *testing.T, r *rig.Rig, extend func(*rig.Rig, *redlock.Lock)) {
		var o hookRecorder
		// The silence that follows fails no renewal before the lock expires.
		m := r.NewManager(redlock.Config{NodeTimeout: time.Minute}, redlock.WithHooks(o.hooks()))
		lock := r.MustLock(m, "a", redlock.WithAutoRenew())
		r.Nodes[0].FailWith("evalsha", diskFull)
		faketime.Advance(5 * time.Second)
		require.ErrorContains(t, o.locks["renewed"].Err, diskFull)
		r.Nodes[0].FailWith("evalsha", "")
		extend(r, lock)
		r.Nodes[0].Pause()
		<-lock.Done()
		err := lock.Unlock(t.Context())
		requireExpiry(t, err)
		require.Equal(t, "a renewal is named in "+err.Error(), strings.Contains(err.Error(), "renewal"), false)
	})
}

// expireInDo returns the error of a Do whose lock expires after a failed renewal, and that of its function.
func expireInDo(
	ctx context.Context, r *rig.Rig, fn func(context.Context, *redlock.Lock) error, opts ...redlock.LockOption,
) (doErr, fnErr error) {
	doErr = r.Do(ctx, "a", func(ctx context.Context, lock *redlock.Lock) error {
		r.Nodes[0].FailWith("evalsha", diskFull)
		<-lock.Done()
		require.Equal(r.T, "Cause", context.Cause(ctx), redlock.ErrExpired)
		r.Nodes[0].FailWith("evalsha", "")
		fnErr = fn(ctx, lock)
		return fnErr
	}, opts...)
	return doErr, fnErr
}

// An error that Do creates or joins names the failed renewal, and matches only what it would without it.
func TestDo_CauseOfExpiry(t *testing.T) {
	t.Parallel()
	type testCase struct {
		result        func(context.Context, *redlock.Lock) error
		releaseFailed bool
	}
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]testCase{
		"nil":       {rig.NoWork, true},
		"own error": {func(context.Context, *redlock.Lock) error { return rig.ErrWork }, true},
		"Err":       {func(ctx context.Context, _ *redlock.Lock) error { return ctx.Err() }, false},
		"Extend and Err": {func(ctx context.Context, lock *redlock.Lock) error {
			return errors.Join(lock.Extend(ctx, 0), ctx.Err())
		}, false},
		"text of Extend": {func(ctx context.Context, lock *redlock.Lock) error {
			return errors.New(lock.Extend(ctx, 0).Error())
		}, true},
	}, func(t *testing.T, r *rig.Rig, c testCase) {
		err, _ := expireInDo(t.Context(), r, c.result)
		requireExpiry(t, err)
		require.ErrorContains(t, err, diskFull)
		require.NotErrorIs(t, err, context.Canceled)
		require.Equal(t, "matches ErrReleaseFailed", errors.Is(err, redlock.ErrReleaseFailed), c.releaseFailed)
		requireJoinedAfterDeadline(t, r, c.result)
	})
}

// requireJoinedAfterDeadline requires that Do adds the error of the release if fn outlasts the caller's context.
func requireJoinedAfterDeadline(t *testing.T, r *rig.Rig, fn func(context.Context, *redlock.Lock) error) {
	t.Helper()
	caller := rig.WithTimeout(t, time.Minute)
	err, _ := expireInDo(caller, r, func(ctx context.Context, lock *redlock.Lock) error {
		<-caller.Done()
		return fn(ctx, lock)
	})
	requireExpiry(t, err)
	require.ErrorContains(t, err, diskFull)
	require.NotErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, redlock.ErrReleaseFailed)
}

// If the function reports the expiry itself, Do returns that very error, so that == and type assertions work.
func TestDo_ExpiryUnchanged(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]func(context.Context, *redlock.Lock) error{
		"Cause":    func(ctx context.Context, _ *redlock.Lock) error { return context.Cause(ctx) },
		"Lock.Err": func(_ context.Context, lock *redlock.Lock) error { return lock.Err() },
		"own type": func(ctx context.Context, _ *redlock.Lock) error {
			return &fs.PathError{Op: "write", Path: "report", Err: context.Cause(ctx)}
		},
		"Extend": func(ctx context.Context, lock *redlock.Lock) error { return lock.Extend(ctx, 0) },
		"Unlock": func(ctx context.Context, lock *redlock.Lock) error { return lock.Unlock(ctx) },
	}, func(t *testing.T, r *rig.Rig, result func(context.Context, *redlock.Lock) error) {
		for _, opts := range [][]redlock.LockOption{nil, {redlock.WithIgnoreReleaseError()}} {
			err, fnErr := expireInDo(t.Context(), r, result, opts...)
			requireExpiry(t, err)
			require.Equal(t, "Do", err, fnErr)
		}
		requireJoinedAfterDeadline(t, r, result)
	})
}

// An error that does not report the lock's expiry stays as it is.
func TestDo_CauseOfOtherErrors(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		failFor := func(d time.Duration, result error) func(context.Context, *redlock.Lock) error {
			return func(context.Context, *redlock.Lock) error {
				r.Nodes[0].FailWith("evalsha", diskFull)
				faketime.Advance(d)
				r.Nodes[0].FailWith("evalsha", "")
				return result
			}
		}
		err := r.Do(t.Context(), "a", failFor(time.Minute, rig.ErrWork), redlock.WithIgnoreReleaseError())
		require.Equal(t, "error of the work", err, rig.ErrWork)
		err = r.Do(t.Context(), "a", failFor(5*time.Second, redlock.ErrExpired))
		require.Equal(t, "expiry of another lock", err, redlock.ErrExpired)
		typedNil := error((*fs.PathError)(nil)) // its methods panic
		require.Equal(t, "typed nil", r.Do(t.Context(), "a", failFor(0, typedNil)), typedNil)
	})
}

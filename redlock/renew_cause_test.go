package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

const diskFull = "MISCONF Errors writing to the AOF file: No space left on device"

// requireExpiry requires that err reports an expiry, has the text of cause so many times, and does not match it.
func requireExpiry(t *testing.T, err error, cause string, times int) {
	t.Helper()
	require.ErrorIs(t, err, redlock.ErrExpired)
	require.NotErrorIs(t, err, redlock.ErrNoQuorum)
	if errors.As(err, new(*redlock.ConfigError)) || errors.As(err, new(*redlock.QuorumError)) {
		t.Fatalf("error = %v, want neither a *ConfigError nor a *QuorumError", err)
	}
	require.Equal(t, fmt.Sprintf("occurrences of %q in %q", cause, err), strings.Count(err.Error(), cause), times)
}

// After a failed renewal, the calls on an expired lock and the log name its error. The lock's own error stays bare.
func TestRenew_CauseOfExpiry(t *testing.T) {
	t.Parallel()
	replies := map[string]string{"MISCONF": diskFull, "NOPERM": "NOPERM no permissions to run the 'evalsha' command"}
	forEachCase(t, 1, redlock.Config{}, replies, func(t *testing.T, r *rig, reply string) {
		var log strings.Builder
		var o hookRecorder
		m := r.newManager(redlock.Config{},
			redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), redlock.WithHooks(o.hooks()))
		lock := r.mustLock(m, "a", redlock.WithAutoRenew())
		r.nodes[0].FailWith("evalsha", reply)
		faketime.Advance(time.Minute)

		requireExpiry(t, lock.Extend(t.Context(), 0), reply, 1)
		requireExpiry(t, lock.ExtendBy(t.Context(), time.Second), reply, 1)
		_, err := lock.IsHeld(t.Context())
		requireExpiry(t, err, reply, 1)
		requireExpiry(t, lock.Unlock(t.Context()), reply, 1)
		requireExpiry(t, lock.Unlock(canceledContext(t)), reply, 1)
		_, warning, _ := strings.Cut(log.String(), "lock expired or was lost")
		require.Equal(t, "occurrences in the warning "+warning, strings.Count(warning, reply), 1)

		require.Equal(t, "Err", lock.Err(), redlock.ErrExpired)
		require.Equal(t, "Cause", context.Cause(lock.Context(t.Context())), redlock.ErrExpired)
		require.Equal(t, "Err of Lost", o.locks["lost"].Err, redlock.ErrExpired)
	})
}

// A renewal or an Extend that succeeds clears the cause, so that it is not blamed for a later expiry.
func TestRenew_CauseCleared(t *testing.T) {
	t.Parallel()
	forEachCase(t, 1, redlock.Config{}, map[string]func(*rig, *redlock.Lock){
		"renewal": func(*rig, *redlock.Lock) { faketime.Advance(time.Second) },
		"Extend":  func(r *rig, lock *redlock.Lock) { r.mustExtend(lock, 0) },
	}, func(t *testing.T, r *rig, extend func(*rig, *redlock.Lock)) {
		var o hookRecorder
		// The silence that follows fails no renewal before the lock expires.
		m := r.newManager(redlock.Config{NodeTimeout: time.Minute}, redlock.WithHooks(o.hooks()))
		lock := r.mustLock(m, "a", redlock.WithAutoRenew())
		r.nodes[0].FailWith("evalsha", diskFull)
		faketime.Advance(5 * time.Second)
		require.ErrorContains(t, o.locks["renewed"].Err, diskFull)
		r.nodes[0].FailWith("evalsha", "")
		extend(r, lock)
		r.nodes[0].Pause()
		<-lock.Done()
		requireExpiry(t, lock.Unlock(t.Context()), "renewal", 0)
	})
}

// Do names the failed renewal once, whatever its function returns, and matches only what it would without it.
func TestDo_CauseOfExpiry(t *testing.T) {
	t.Parallel()
	type testCase struct {
		result        func(context.Context, *redlock.Lock) error
		releaseFailed bool // unless the caller's context is done, which always makes the release fail
	}
	extend := func(ctx context.Context, lock *redlock.Lock) error { return lock.Extend(ctx, 0) }
	forEachCase(t, 1, redlock.Config{}, map[string]testCase{
		"nil":       {noWork, true},
		"own error": {func(context.Context, *redlock.Lock) error { return errWork }, true},
		"Err":       {func(ctx context.Context, _ *redlock.Lock) error { return ctx.Err() }, false},
		"Cause":     {func(ctx context.Context, _ *redlock.Lock) error { return context.Cause(ctx) }, false},
		"wrapped Cause": {func(ctx context.Context, _ *redlock.Lock) error {
			return fmt.Errorf("request: %w", context.Cause(ctx)) // as package http does
		}, false},
		"Extend": {extend, false},
		"Unlock": {func(ctx context.Context, lock *redlock.Lock) error { return lock.Unlock(ctx) }, false},
		"Extend and Err": {func(ctx context.Context, lock *redlock.Lock) error {
			return errors.Join(extend(ctx, lock), ctx.Err())
		}, false},
		"text of Extend": {func(ctx context.Context, lock *redlock.Lock) error {
			return errors.New(extend(ctx, lock).Error())
		}, true},
	}, func(t *testing.T, r *rig, c testCase) {
		for _, outlastsContext := range []bool{false, true} {
			caller := withTimeout(t, time.Minute)
			err := r.Do(caller, "a", func(ctx context.Context, lock *redlock.Lock) error {
				r.nodes[0].FailWith("evalsha", diskFull)
				<-lock.Done()
				require.Equal(t, "Cause", context.Cause(ctx), redlock.ErrExpired)
				r.nodes[0].FailWith("evalsha", "")
				if outlastsContext {
					<-caller.Done()
				}
				return c.result(ctx, lock)
			})
			requireExpiry(t, err, diskFull, 1)
			require.NotErrorIs(t, err, context.Canceled)
			require.Equal(t, "matches ErrReleaseFailed", errors.Is(err, redlock.ErrReleaseFailed),
				c.releaseFailed || outlastsContext)
		}
	})
}

// An error that does not report the lock's expiry stays as it is.
func TestDo_CauseOfOtherErrors(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		failFor := func(d time.Duration, result error) func(context.Context, *redlock.Lock) error {
			return func(context.Context, *redlock.Lock) error {
				r.nodes[0].FailWith("evalsha", diskFull)
				faketime.Advance(d)
				r.nodes[0].FailWith("evalsha", "")
				return result
			}
		}
		err := r.Do(t.Context(), "a", failFor(time.Minute, errWork), redlock.WithIgnoreReleaseError())
		require.Equal(t, "error of the work", err, errWork)
		err = r.Do(t.Context(), "a", failFor(5*time.Second, redlock.ErrExpired))
		require.Equal(t, "expiry of another lock", err, redlock.ErrExpired)
		typedNil := error((*fs.PathError)(nil)) // its methods panic
		require.Equal(t, "typed nil", r.Do(t.Context(), "a", failFor(0, typedNil)), typedNil)
	})
}

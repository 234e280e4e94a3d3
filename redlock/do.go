package redlock

import (
	"context"
	"errors"
	"fmt"
)

// Do takes resource as [Manager.Lock] does, runs fn while the lock is held and
// renewed, and unlocks it, whatever fn does: a panic and runtime.Goexit release
// too. fn's ctx ends when ctx does, or when the lock is over, with the lock's
// Err as the cause. The renewal goes on until fn returns, also when ctx has
// ended.
//
// Where the lock cannot be taken fn does not run, and the error is that of
// [Manager.Lock]. Else fn's error comes first; an error of the release is joined
// to it, or dropped with [WithIgnoreReleaseError]. An fn that has unlocked the
// lock itself is no error.
func (m *Manager) Do(
	ctx context.Context, resource string, fn func(context.Context, *Lock) error, opts ...LockOption,
) (err error) {
	if fn == nil {
		return configErrorf("fn", "expected what runs while the lock is held, got nil")
	}
	var options *lockOptions
	lock, err := m.Lock(ctx, resource, appendOption(opts, func(o *lockOptions) {
		o.renew = o.renew || !o.noExpiry
		options = o
	})...)
	if err != nil {
		return err
	}
	defer func() {
		released := m.Unlock(ctx, lock)
		switch {
		case released == nil, options.ignoreRelease, errors.Is(released, ErrReleased):
		case err == nil:
			err = released
		case errors.Is(err, released), errors.Is(err, errors.Unwrap(released)): // fn says already why the lock is over
		default:
			err = fmt.Errorf("%w; %w", err, released)
		}
	}()
	err = fn(lock.Context(ctx), lock)
	if over := lock.Err(); over != nil && ctx.Err() == nil && errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w: %w", m.explain(ctx, "do", resource, over), uncanceled{err})
	}
	return err
}

// uncanceled is the error of an fn whose ctx ended because the lock was over. It is no
// context.Canceled: nobody has canceled the caller. All else in it can be found.
type uncanceled struct{ error }

func (e uncanceled) Is(target error) bool {
	return target != context.Canceled && errors.Is(e.error, target)
}

func (e uncanceled) As(target any) bool { return errors.As(e.error, target) }

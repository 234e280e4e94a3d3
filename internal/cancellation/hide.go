// Package cancellation keeps the library's own cancellations apart from its caller's context. They neither use
// that context after the call has returned, nor look like its cancellation.
package cancellation

import (
	"context"
	"errors"
)

// NotByCaller reports whether err matches [context.Canceled] although ctx has not been canceled. A deadline that
// has passed is no cancellation.
func NotByCaller(ctx context.Context, err error) bool {
	return errors.Is(err, context.Canceled) && !errors.Is(ctx.Err(), context.Canceled)
}

// Hide returns an error that matches all that err does, except [context.Canceled]. Callers then do not take a
// lost lock for a shutdown.
func Hide(err error) error { return hidden{err} }

type hidden struct{ error }

func (e hidden) Is(target error) bool {
	return target != context.Canceled && errors.Is(e.error, target)
}

func (e hidden) As(target any) bool { return errors.As(e.error, target) }

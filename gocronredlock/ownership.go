package gocronredlock

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/redlock-go/redlock/redlock"
)

const maxQueueTime = 24 * time.Hour

// An ownership is the right to start runs. Its lock is renewed between runs, so that the instances need
// neither synchronized clocks nor schedules in phase.
type ownership struct {
	m        *redlock.Manager
	resource string
	opts     []redlock.LockOption

	owner    atomic.Pointer[redlock.Lock] // the latest lock, or nil
	attempts singleflight.Group           // jobs that are due together share one attempt
}

// checkOwnership returns an error unless newOwnership can use its arguments.
func checkOwnership(m *redlock.Manager, opts []redlock.LockOption) error {
	switch {
	case m == nil:
		return &redlock.ConfigError{Field: "manager", Msg: "must not be nil"}
	case slices.Contains(opts, redlock.WithShared()):
		return &redlock.ConfigError{Field: "WithShared", Msg: "not allowed, because every instance would run the jobs"}
	}
	return nil
}

func newOwnership(m *redlock.Manager, name string, opts []redlock.LockOption) *ownership {
	opts = append(slices.Clone(opts), redlock.WithAutoRenew(), redlock.WithWait(0)) // a trigger outlasts a grace period
	return &ownership{m: m, resource: "gocron:owner:" + name, opts: opts}
}

// tryAcquire returns nil if the ownership is held or was free.
func (o *ownership) tryAcquire(ctx context.Context) error {
	_, err, _ := o.attempts.Do("", func() (any, error) {
		if o.held() {
			return nil, nil
		}
		// Removing one job must not fail the attempt for the others.
		owner, err := o.m.TryLock(context.WithoutCancel(ctx), o.resource, o.opts...)
		if err == nil {
			o.owner.Store(owner)
		}
		return nil, err
	})
	return err
}

// queue waits in line for the ownership until ctx is done. The caller learns the result from held.
func (o *ownership) queue(ctx context.Context) {
	unlimited := []redlock.LockOption{redlock.WithAttempts(math.MaxInt), redlock.WithWait(maxQueueTime)}
	if owner, err := o.m.Lock(ctx, o.resource, slices.Concat(o.opts, unlimited)...); err == nil {
		o.owner.Store(owner)
	}
}

func (o *ownership) held() bool {
	owner := o.owner.Load()
	return owner != nil && owner.Valid()
}

// context returns a copy of parent that is also canceled when the ownership is not held. o may be nil.
func (o *ownership) context(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := func() { cancel(nil) }
	if o == nil || o.owner.Load() == nil {
		cancel(redlock.ErrNotHeld)
		return ctx, stop
	}
	return o.owner.Load().Context(ctx), stop
}

// release releases the ownership if it is held.
func (o *ownership) release(ctx context.Context) error {
	if !o.held() {
		return nil
	}
	return o.owner.Load().Unlock(ctx)
}

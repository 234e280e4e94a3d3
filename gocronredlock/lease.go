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

const maxQueueTime = 24 * time.Hour // overrides a WithWait among the user's options

// A lease is the right to start runs. Its lock is renewed between runs, so that the instances need
// neither synchronized clocks nor schedules in phase.
type lease struct {
	m        *redlock.Manager
	resource string
	opts     []redlock.LockOption

	owner    atomic.Pointer[redlock.Lock] // the latest lock, or nil
	attempts singleflight.Group           // jobs that are due together share one attempt
}

// checkExclusive rejects WithShared, with which every instance would own every job.
func checkExclusive(opts []redlock.LockOption) error {
	if slices.Contains(opts, redlock.WithShared()) {
		return &redlock.ConfigError{Field: "WithShared", Msg: "not allowed, because every instance would run the jobs"}
	}
	return nil
}

func newLease(m *redlock.Manager, name string, opts []redlock.LockOption) *lease {
	return &lease{m: m, resource: "gocron:owner:" + name, opts: append(slices.Clone(opts), redlock.WithAutoRenew())}
}

// tryAcquire returns nil if the lease is held or was free.
func (l *lease) tryAcquire(ctx context.Context) error {
	_, err, _ := l.attempts.Do("", func() (any, error) {
		if l.held() {
			return nil, nil
		}
		// Removing one job must not fail the attempt for the others.
		owner, err := l.m.TryLock(context.WithoutCancel(ctx), l.resource, l.opts...)
		if err == nil {
			l.owner.Store(owner)
		}
		return nil, err
	})
	return err
}

// queue waits in line for the lease until ctx is done. The caller learns the result from held.
func (l *lease) queue(ctx context.Context) {
	unlimited := []redlock.LockOption{redlock.WithAttempts(math.MaxInt), redlock.WithWait(maxQueueTime)}
	if owner, err := l.m.Lock(ctx, l.resource, slices.Concat(l.opts, unlimited)...); err == nil {
		l.owner.Store(owner)
	}
}

func (l *lease) held() bool {
	owner := l.owner.Load()
	return owner != nil && owner.Valid()
}

// context returns a copy of parent that is also canceled when the lease is not held. l may be nil.
func (l *lease) context(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := func() { cancel(nil) }
	if l == nil || l.owner.Load() == nil {
		cancel(redlock.ErrNotHeld)
		return ctx, stop
	}
	return l.owner.Load().Context(ctx), stop
}

// release releases the lease if it is held.
func (l *lease) release(ctx context.Context) error {
	if !l.held() {
		return nil
	}
	return l.owner.Load().Unlock(ctx)
}

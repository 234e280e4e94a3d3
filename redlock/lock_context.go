package redlock

import (
	"context"
	"errors"
	"reflect"
)

// Done returns a channel that is closed when the lock ends. A local timer closes it at
// [Lock.Until] at the latest, even if no node is reachable. If the machine is suspended past that
// time, the channel is closed, and the lock's contexts are canceled, within about a second of waking.
func (l *Lock) Done() <-chan struct{} {
	if l.isZero() {
		return l.Context(context.Background()).Done()
	}
	_, _ = l.check() // the timer may be late
	return l.lease.done()
}

// Context returns a copy of parent that is also canceled when the lock ends. [context.Cause] then
// returns [Lock.Err]. Once [Lock.Valid] has returned false, every context of the lock is canceled. If
// the lock has already ended, Context returns a canceled context.
//
// If the lock's end has canceled the context of Extend, IsHeld or Unlock, an error that says why the lock has
// ended does not match [context.Canceled]. A loss therefore does not look like a shutdown.
//
// The context uses parent until the lock ends, as any derived context does until it is canceled. When Unlock
// has ended the lock, that use is over. A lock that expires or is lost can use parent a moment longer, on
// another goroutine. If a web framework reuses parent, as gin does, wrap it with [context.WithCancel] and defer
// the cancel. [Manager.Do] needs no such care.
//
// Each call keeps memory until the lock ends or parent is done, so call it once, outside any loop.
func (l *Lock) Context(parent context.Context) context.Context {
	c := l.newContext(context.WithCancel(parent))
	if !l.isZero() { // a long-lived lock must not accumulate contexts
		context.AfterFunc(c.Context, func() { l.lease.removeContext(c) })
	}
	return c
}

// newContext returns a context that is canceled when the lock ends, and then calls leaveParent.
//
// Canceling a context calls methods of its parent. The lease cancels under its mutex, and a caller's context
// may use the lock, so ownParent must be our own copy of that.
func (l *Lock) newContext(ownParent context.Context, leaveParent context.CancelFunc) *lockContext {
	ctx, cancel := context.WithCancelCause(ownParent)
	c := &lockContext{Context: ctx, cancel: cancel, leaveParent: leaveParent, parent: ownParent, lock: l}
	if !l.Valid() || !l.lease.addContext(c) {
		cancel(l.Err())
		leaveParent()
	}
	return c
}

// A lockContext is the context that [Lock.Context] returns. Waiting for the same resource under it
// could never succeed, because it is canceled when the lock ends.
type lockContext struct {
	context.Context
	cancel      context.CancelCauseFunc
	leaveParent context.CancelFunc // follows cancel, outside the lease's mutex
	parent      context.Context
	lock        *Lock
}

type lockContextKey struct{}

func (c *lockContext) Value(key any) any {
	if key == (lockContextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// errorContext returns the context whose error a call on l adds to err. That is ctx, unless err says why
// the lock has ended and that end has canceled ctx. A loss would then look like a shutdown.
//
// If ctx derives from l and from other locks, as in a group, it does not matter which of them has ended first.
func (l *Lock) errorContext(ctx context.Context, err error) context.Context {
	if errors.Is(err, ErrNotHeld) && errors.Is(context.Cause(ctx), ErrNotHeld) {
		for c := nearestLockContext(ctx); c != nil; c = nearestLockContext(c.parent) {
			if c.lock == l {
				return context.WithoutCancel(ctx)
			}
		}
	}
	return ctx
}

// nearestLockContext returns the innermost context of a lock from which ctx derives, or nil.
func nearestLockContext(ctx context.Context) *lockContext {
	c, _ := ctx.Value(lockContextKey{}).(*lockContext)
	return c
}

// enclosingLock returns this manager's valid lock on key whose end is certain to cancel ctx, or nil.
func (m *Manager) enclosingLock(ctx context.Context, key string) *Lock {
	for {
		c := nearestLockContext(ctx)
		if c == nil || !canceledWith(ctx, c) {
			return nil
		}
		if c.lock.Valid() && c.lock.m == m && c.lock.record.Key == key {
			return c.lock
		}
		ctx = c.parent
	}
}

// canceledWith reports whether canceling ancestor is certain to cancel ctx. Inheriting its values
// does not prove that, because of context.WithoutCancel.
//
// Package context has no API for a context's parent. Its types that propagate cancellation embed
// the parent, and WithoutCancel does not. Any other type ends the search.
func canceledWith(ctx, ancestor context.Context) bool {
	for ctx.Done() != ancestor.Done() {
		v := reflect.Indirect(reflect.ValueOf(ctx))
		if ctx.Done() == nil || v.Kind() != reflect.Struct || v.Type().PkgPath() != "context" {
			return false
		}
		field := v.FieldByName("Context")
		if !field.IsValid() || !field.CanInterface() {
			return false
		}
		parent, ok := field.Interface().(context.Context)
		if !ok {
			return false
		}
		ctx = parent
	}
	return true
}

package redlock

import (
	"context"
	"reflect"
)

// A lockContext is the context that [Lock.Context] returns. Waiting for the same resource under it
// could never succeed, because it is canceled when the lock ends.
type lockContext struct {
	context.Context
	parent context.Context
	lock   *Lock
}

type lockContextKey struct{}

func (c *lockContext) Value(key any) any {
	if key == (lockContextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// enclosingLock returns this manager's valid lock on key whose end is certain to cancel ctx, or nil.
func (m *Manager) enclosingLock(ctx context.Context, key string) *Lock {
	for {
		c, ok := ctx.Value(lockContextKey{}).(*lockContext)
		if !ok || !canceledWith(ctx, c) {
			return nil
		}
		if c.lock.m == m && c.lock.record.Key == key && c.lock.Valid() {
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

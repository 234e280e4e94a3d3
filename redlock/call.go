package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/redlock-go/redlock/internal/vote"
)

// This file has the steps that all public calls share.

// begin registers a call, so that Close waits for it. On success, the caller must call m.calls.Leave.
func (m *Manager) begin() error {
	if m.ctx.Err() != nil || !m.calls.Enter() {
		return ErrClosed
	}
	m.finalizer.watch(m)
	return nil
}

// beginFor is like begin, and also checks that lock belongs to m.
func (m *Manager) beginFor(lock *Lock) error {
	switch {
	case m.ctx.Err() != nil:
		return ErrClosed
	case lock.isZero():
		invalid := configErrorf("lock", "expected one that Lock, TryLock, Do or Resume returned, got a nil or zero one")
		return &wrappedError{invalid.Error(), errors.Join(invalid, ErrNotHeld)}
	case lock.m != m:
		return configErrorf("lock", "it belongs to another manager")
	}
	return m.begin()
}

// query runs a call about a resource, and reports whether a majority voted yes. It returns
// ErrNoQuorum if the missing votes could change that.
func (m *Manager) query(ctx context.Context, op, resource string, run func(key string) vote.Votes) (bool, error) {
	if err := m.begin(); err != nil {
		return false, err
	}
	defer m.calls.Leave()
	key, err := m.cfg.key(resource)
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return false, m.wrapError(ctx, op, resource, err)
	}
	v := run(key)
	if t := v.Tally(); t.Won() || t.Rejected() {
		return t.Won(), nil
	}
	return false, m.quorumError(ctx, op, resource, ErrNoQuorum, v)
}

// wrapError adds the operation, the resource and the context's error to the error of a call.
// A call that Close interrupted returns ErrClosed instead.
func (m *Manager) wrapError(ctx context.Context, op, resource string, err error) error {
	if err == nil || isArgumentError(err) {
		return err
	}
	if m.ctx.Err() != nil {
		return ErrClosed
	}
	if _, complete := errors.AsType[*QuorumError](err); !complete {
		err = &wrappedError{fmt.Sprintf("redlock: %s %q: %s", op, resource, withoutPrefix(err)), err}
	}
	if ctx.Err() == nil || errors.Is(err, ctx.Err()) {
		return err
	}
	return fmt.Errorf("%w; %w", err, ctx.Err())
}

// isArgumentError reports whether err is itself a *ConfigError. A wrapped one belongs to a node.
func isArgumentError(err error) bool {
	_, is := err.(*ConfigError) //nolint:errorlint // see above
	return is
}

// interrupted reports whether a call's context is done or the manager is closing.
func (m *Manager) interrupted(ctx context.Context) bool {
	return ctx.Err() != nil || m.ctx.Err() != nil
}

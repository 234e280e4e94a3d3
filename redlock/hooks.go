package redlock

import (
	"context"
	"time"
)

// Hooks are functions that a [Manager] calls on events, for metrics and tracing. Any of them may
// be nil. They may use the manager and its locks.
//
// Acquired, Refused, Waited, Extended and Released run on the goroutine of the call that they
// report, just before it returns. If one panics, a newly acquired lock is released and the panic
// reaches the caller. In package recipes, that caller can be another goroutine than yours.
//
// The other hooks, and Released for locks that Close releases, run in order on one background
// goroutine. A slow hook delays later events, but no lock. Renewed events are dropped while 1,000
// events are queued. These hooks must not panic, and must not call [Manager.Close], which waits for them.
//
// Each acquired lock is reported exactly once as Released or Lost. Events on different goroutines
// are not ordered, so Lost can precede Acquired; use [WithCarry] to correlate them. Calls with invalid
// arguments, calls on a closed manager and [ErrNoExpiry] are not reported. If Close leaves a key because its
// function is still running, Released has an Err.
type Hooks struct {
	Acquired func(LockEvent) // Lock, TryLock, Do or Resume acquired the lock
	Refused  func(LockEvent) // one of them failed with Err
	Waited   func(LockEvent) // follows Acquired or Refused if Lock or Do had to wait
	Extended func(LockEvent) // Extend or ExtendBy returned Err
	Released func(LockEvent) // the lock was released or detached; Err is the error of Unlock

	Renewed  func(LockEvent) // an automatic renewal finished; if Err is set, it is retried
	Lost     func(LockEvent) // the lock ended with Err, which matches ErrExpired or ErrLost
	NodeUp   func(NodeEvent) // a node is connected and may vote
	NodeDown func(NodeEvent) // a node is unreachable or must not vote, because of Err

	// NodeRejected reports that a node is up, but has lost a vote because of Err. For example, its server is out
	// of memory, cannot save, or denies a command, or its replicas do not acknowledge a write, or it is a Sentinel's
	// master that may be cut off. The first rejection is reported at once, and then at most one a minute for each
	// node. Contention does not count.
	NodeRejected func(NodeEvent)
}

// A LockEvent describes an operation on a lock.
type LockEvent struct {
	Context  context.Context // the context of the call, or context.Background() if there is no call
	Resource string          // without Config.KeyPrefix
	Carry    any             // see WithCarry
	Fence    uint64          // the fencing token, or 0
	Duration time.Duration   // of the call or renewal; 0 only if there was neither
	Held     time.Duration   // the time since the lock was acquired; 0 for Acquired, Refused and Waited
	Err      error           // nil on success
}

// A NodeEvent describes a change in a node's health, or a command that the node has rejected.
type NodeEvent struct {
	Node     string        // the node's name, as in errors and logs
	Duration time.Duration // how long the previous state lasted; 0 for the first state and for NodeRejected
	Err      error         // why the node is down or has rejected the command; nil for NodeUp
}

func newLockEvent(ctx context.Context, l *Lock, took time.Duration, err error) LockEvent {
	return LockEvent{
		Context: ctx, Resource: l.Resource(), Carry: l.carry, Fence: l.Fence(),
		Duration: took, Held: l.lease.age(time.Now()), Err: err,
	}
}

// elapsed returns the time since start, but never 0; see [LockEvent.Duration].
func elapsed(start time.Time) time.Duration { return max(time.Since(start), 1) }

// callHook reports a call on the caller's goroutine.
func callHook(ctx context.Context, hook func(LockEvent), l *Lock, start time.Time, err error) {
	if hook != nil {
		hook(newLockEvent(ctx, l, elapsed(start), err))
	}
}

// queueHook reports the end of a lock in the background.
func (m *Manager) queueHook(hook func(LockEvent), l *Lock, err error) {
	if hook != nil {
		e := newLockEvent(context.Background(), l, 0, err)
		m.events.Add(func() { hook(e) })
	}
}

// report calls the hooks for a finished acquisition.
func (a *acquisition) report(ctx context.Context, l *Lock, err error) {
	panicking := l == nil && err == nil
	if panicking || isArgumentError(err) {
		return
	}
	hooks := &a.m.hooks
	if hooks.Acquired == nil && hooks.Refused == nil && hooks.Waited == nil {
		return
	}
	hook := hooks.Refused
	e := LockEvent{Context: ctx, Resource: a.opts.resource, Carry: a.opts.carry, Duration: elapsed(a.start), Err: err}
	if l != nil {
		hook = hooks.Acquired
		e.Resource = l.Resource()
		e.Fence = l.Fence()
	}
	hooksReturned := false
	defer func() {
		if l != nil && !hooksReturned { // the caller will never get the lock
			_ = l.Unlock(ctx)
		}
	}()
	if hook != nil {
		hook(e)
	}
	if a.waited && hooks.Waited != nil {
		hooks.Waited(e)
	}
	hooksReturned = true
}

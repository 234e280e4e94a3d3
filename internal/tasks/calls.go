// Package tasks keeps track of a manager's work, so that Close can wait for it: the calls in progress,
// and the events for hooks and logs.
package tasks

import "sync/atomic"

// Calls counts the calls in progress. Unlike with a sync.WaitGroup, a call may start concurrently
// with the wait for them, and is refused once that wait has ended.
type Calls struct {
	count   atomic.Int64 // 1 more than there are calls, until Drain
	drained chan struct{}
}

// NewCalls returns a counter without calls.
func NewCalls() *Calls {
	c := &Calls{drained: make(chan struct{})}
	c.count.Store(1)
	return c
}

// Enter registers a call, and reports whether it did. It does not after all calls have drained.
func (c *Calls) Enter() bool {
	for n := c.count.Load(); n > 0; n = c.count.Load() {
		if c.count.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// Leave ends a call that Enter has registered.
func (c *Calls) Leave() {
	if c.count.Add(-1) == 0 {
		close(c.drained)
	}
}

// Drain waits until no call is in progress. It may be called once.
func (c *Calls) Drain() {
	c.Leave()
	<-c.drained
}

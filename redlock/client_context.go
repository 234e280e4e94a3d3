package redlock

import (
	"context"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/cancellation"
)

// clientContext returns the context for the requests that a call makes through a go-redis client. They can
// outlive the call, because a user's client may ignore its context. The context is canceled with parent, by Close,
// and by cancel, which the call must defer. After cancel, it no longer uses parent, even for values.
func (m *Manager) clientContext(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	borrowed, cancelBorrowed := cancellation.Borrow(parent)
	revocable := &revocableContext{Context: borrowed}
	revocable.deadline, revocable.hasDeadline = parent.Deadline()
	ctx, interrupt := context.WithCancel(revocable)
	stop := context.AfterFunc(m.ctx, interrupt)
	return ctx, func() {
		stop()
		cancelBorrowed()
		revocable.revoke()
	}
}

// A revocableContext replaces the two methods that a derived context passes on to its parent.
type revocableContext struct {
	context.Context
	deadline    time.Time
	hasDeadline bool

	mu      sync.RWMutex // guards revoked, and is held during each lookup
	revoked bool
}

func (c *revocableContext) Deadline() (time.Time, bool) { return c.deadline, c.hasDeadline }

func (c *revocableContext) Value(key any) any {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.revoked {
		return nil
	}
	return c.Context.Value(key)
}

// revoke waits for the lookups in progress, and makes later ones find nothing.
func (c *revocableContext) revoke() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.revoked = true
}

package redlock

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/node"
)

// A reconnector gives a call that reached no majority a second chance. The servers may be healthy
// while the connections are still being made, or were dropped by a NAT without notice.
type reconnector struct {
	quorum  *quorum
	tasks   *errgroup.Group // a field of the manager, so a round in flight keeps that alive; see drop.go
	timeout time.Duration   // the longest time that a node needs to connect; 0 disables retries

	mu      sync.Mutex
	current *probe // guarded by mu; nil if none is running
}

// A probe finds out whether a majority is reachable. Concurrent callers share one.
type probe struct {
	done      chan struct{}
	reachable bool // set before done is closed
}

// shouldRetry reports whether round r failed for lack of working connections, and a majority has
// replied since.
func (c *reconnector) shouldRetry(ctx context.Context, r *round) bool {
	if c.timeout == 0 || r.count().majorityReplied() || ctx.Err() != nil {
		return false
	}
	mayReply := func(r *node.Result) bool { return r.Vote != node.Failed || r.Unreachable }
	if v := r.votes(); v.tally().rejected() || !v.majorityHas(mayReply) {
		return false
	}
	p := c.start(node.Reconnect(&r.op))
	select {
	case <-p.done:
		return p.reachable
	case <-ctx.Done():
		return false
	}
}

func (c *reconnector) start(ping node.Op) *probe {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		p := &probe{done: make(chan struct{})}
		c.current = p
		c.tasks.Go(func() error {
			p.reachable = c.reachMajority(ping)
			c.mu.Lock()
			c.current = nil
			c.mu.Unlock()
			close(p.done)
			return nil
		})
	}
	return c.current
}

// reachMajority pings the nodes twice. The first ping waits for what is still in flight, or reveals
// that a connection is dead. The second finds a new or idle connection, as the retry will.
func (c *reconnector) reachMajority(ping node.Op) (reachable bool) {
	q := c.quorum
	deadline := time.Now().Add(c.timeout)
	for range 2 {
		r := q.send(ping)
		if r.overdue(q.ctx, time.Until(deadline), tally.reachKnown) {
			break
		}
		reachable = r.count().won()
	}
	return reachable
}

package node

import (
	"context"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

const (
	minRetryDelay = 250 * time.Millisecond // of a pending release
	maxRetryDelay = 2 * time.Second
	retrySpacing  = 20 * time.Millisecond // per pending release, which limits their rate
	drainInterval = 5 * time.Millisecond
	drainRetry    = 50 * time.Millisecond
)

// Holds reports whether the node is known to have the key of e.
func (n *Node) Holds(e *Entry) bool { return n.state(e) == held }

// MayHold reports whether the node has the key of e, or may have it now or later.
func (n *Node) MayHold(e *Entry) bool { return n.state(e) != absent }

func (n *Node) state(e *Entry) claimState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.tracker.claim(e).state
}

// Protect stops the releases of earlier locks with the same key and token, until e ends.
func (n *Node) Protect(e *Entry) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tracker.register(e)
}

// Inherit is like Protect for a lock that has won, and also ends the earlier locks' reservations.
func (n *Node) Inherit(e *Entry) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tracker.register(e)
	for _, earlier := range n.tracker.leftovers[e.identity()] {
		earlier.Unreserve()
	}
}

// Adopt takes responsibility for the key of a resumed lock. found is whether the node has it.
func (n *Node) Adopt(e *Entry, found Vote) {
	switch found {
	case Yes:
		n.update(e, func(c *claim) {
			c.state = held
			c.confirmed = true
		})
	case Failed, Pending:
		n.update(e, func(c *claim) { c.state = unknown })
	}
}

// Forget gives up responsibility for the key of e. It is neither released nor reported.
func (n *Node) Forget(e *Entry) { n.update(e, (*claim).drop) }

// Abandon ends e without releasing the key of its reusable token. [Node.Drain] reports the key.
func (n *Node) Abandon(e *Entry) { n.update(e, func(c *claim) { c.ended = true }) }

// MayHaveReleased reports whether a release of e has executed, or may have or may still.
func (n *Node) MayHaveReleased(e *Entry) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.tracker.claim(e)
	return c.deleted || c.state == releasing
}

// LeaveToExpire records that the node may have the key of the ended entry e, and must not release it.
// [Node.Drain] reports the key.
func (n *Node) LeaveToExpire(e *Entry) {
	n.update(e, func(c *claim) {
		c.state = unknown
		c.ended = true
		c.reusable = true
	})
}

// Reclaim undoes LeaveToExpire, so that the key is released.
func (n *Node) Reclaim(e *Entry) { n.update(e, func(c *claim) { c.reusable = false }) }

func (n *Node) update(e *Entry, f func(*claim)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tracker.update(e, f)
}

// Busy reports whether an acquire or a release is in flight or pending, and can still be sent.
func (n *Node) Busy() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dropExpiredLocked(time.Now())
	return n.tracker.unsettled > 0 && !n.transport.StatusLocked().Closed
}

// cleanUp forgets expired keys and retries pending releases. It reports whether work remains.
func (n *Node) cleanUp() (busy bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	n.dropExpiredLocked(now)
	n.retryReleasesLocked(now)
	return n.tracker.unsettled > 0
}

func (n *Node) dropExpiredLocked(now time.Time) {
	connected := n.transport.StatusLocked().Connected
	for _, e := range n.tracker.collect((*claim).leftover) {
		c := n.tracker.claim(e)
		keepRetrying := connected && c.pending() && c.inDoubt // a delayed acquire starts its TTL late
		if e.Expired(now) && !keepRetrying {
			n.tracker.update(e, (*claim).drop)
		}
	}
}

func (n *Node) retryReleasesLocked(now time.Time) {
	t := &n.tracker
	if now.Before(t.retryAt) {
		return
	}
	pending := t.collect((*claim).pending)
	if len(pending) == 0 {
		t.retryDelay = 0
		return
	}
	for _, e := range pending {
		n.postLocked(Release(e))
		if t.claim(e).pending() {
			return // the transport is down or full
		}
	}
	t.retryDelay = min(max(minRetryDelay, 2*t.retryDelay), maxRetryDelay)
	t.retryAt = now.Add(t.retryDelay)
	switch {
	case t.draining:
		t.retryAt = now.Add(drainRetry)
	case t.barrierFailed: // the node has replied, and the retries only guard against a delayed acquire
		t.retryAt = now.Add(max(t.retryDelay, time.Duration(len(pending))*retrySpacing))
	}
}

// Drain waits for pending releases, and reports whether the node is free of this process's keys.
// It returns false if ctx is done first, or if an abandoned key still exists.
func (n *Node) Drain(ctx context.Context) (clean bool) {
	n.mu.Lock()
	n.tracker.draining = true
	n.tracker.retryAt = time.Time{}
	n.transport.DropObsoleteLocked()
	n.mu.Unlock()
	for n.cleanUp() {
		link.Sleep(ctx, drainInterval, nil)
		if ctx.Err() != nil {
			return false
		}
	}
	for {
		if n.anyExists(ctx, n.abandoned()) {
			return false
		}
		if len(n.abandoned()) == 0 {
			return true
		}
		link.Sleep(ctx, minRetryDelay, nil)
		if ctx.Err() != nil {
			return false
		}
	}
}

func (n *Node) abandoned() []*Entry {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dropExpiredLocked(time.Now())
	return n.tracker.collect((*claim).abandoned)
}

// anyExists checks the keys of entries, and reports whether the server confirms one before ctx is done.
func (n *Node) anyExists(ctx context.Context, entries []*Entry) bool {
	results := make(resultChan, len(entries))
	for _, e := range entries {
		n.Send(&Call{Op: new(Check(e)), Receiver: results})
	}
	for range entries {
		select {
		case r := <-results:
			if r.Vote == Yes {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// resultChan is a [Receiver]. It needs room for all results.
type resultChan chan *Result

func (c resultChan) Receive(_ int, r *Result) { c <- r }

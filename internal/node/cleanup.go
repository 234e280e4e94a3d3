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

	// maxDoubtTime limits how long a release is repeated for a command that may still execute. The time counts from
	// the node's last command that got no reply. Each such command starts it again, so without this limit the
	// repeats for a long TTL might never end.
	maxDoubtTime = 15 * time.Minute
)

// Holds reports whether the node is known to have the key of rec.
func (n *Node) Holds(rec *Record) bool { return n.state(rec) == held }

// MayHold reports whether the node has the key of rec, or may have it now or later.
func (n *Node) MayHold(rec *Record) bool { return n.state(rec) != absent }

func (n *Node) state(rec *Record) claimState {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	return n.tracker.claim(rec).state
}

// Protect stops the releases of earlier locks with the same key and token, until rec ends.
func (n *Node) Protect(rec *Record) {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	n.tracker.register(rec)
}

// Inherit is like Protect for a lock that has won, and also ends the earlier locks' reservations.
func (n *Node) Inherit(rec *Record) {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	n.tracker.register(rec)
	for _, earlier := range n.tracker.leftovers[rec.identity()] {
		earlier.Unreserve()
	}
}

// Adopt takes responsibility for the key of a resumed lock. found is whether the node has it.
func (n *Node) Adopt(rec *Record, found Vote) {
	switch found {
	case Yes:
		n.update(rec, func(c *claim) {
			c.state = held
			c.confirmed = true
		})
	case Failed, Pending:
		n.update(rec, func(c *claim) { c.state = unknown })
	}
}

// Forget gives up responsibility for the key of rec. It is neither released nor reported.
func (n *Node) Forget(rec *Record) { n.update(rec, (*claim).drop) }

// Abandon ends rec without releasing the key of its reusable token. [Node.Drain] reports the key.
func (n *Node) Abandon(rec *Record) { n.update(rec, func(c *claim) { c.ended = true }) }

// MayHaveReleased reports whether a release of rec has executed, or may have or may still.
func (n *Node) MayHaveReleased(rec *Record) bool {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	c := n.tracker.claim(rec)
	return c.deleted || c.state == releasing
}

// LeaveToExpire records that the node may have the key of the ended record rec, and must not release it.
// [Node.Drain] reports the key.
func (n *Node) LeaveToExpire(rec *Record) {
	n.update(rec, func(c *claim) {
		c.state = unknown
		c.ended = true
		c.reusable = true
	})
}

// Reclaim undoes LeaveToExpire, so that the key is released.
func (n *Node) Reclaim(rec *Record) { n.update(rec, func(c *claim) { c.reusable = false }) }

func (n *Node) update(rec *Record, f func(*claim)) {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	n.tracker.update(rec, f)
}

// Busy reports whether an acquire or a release is in flight or pending, and can still be sent.
func (n *Node) Busy() bool {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	n.dropExpiredLocked(time.Now())
	return n.tracker.unsettled > 0 && !n.transport.StatusLocked().Closed
}

// cleanUp forgets expired keys and retries pending releases. It reports whether work remains.
func (n *Node) cleanUp() (busy bool) {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	now := time.Now()
	n.dropExpiredLocked(now)
	n.retryReleasesLocked(now)
	return n.tracker.unsettled > 0
}

func (n *Node) dropExpiredLocked(now time.Time) {
	connected := n.transport.StatusLocked().Connected
	for _, rec := range n.tracker.collect((*claim).leftover) {
		c := n.tracker.claim(rec)
		keepRetrying := connected && c.pending() && c.inDoubt // a delayed acquire starts its TTL late
		if rec.Expired(now) && !keepRetrying {
			n.tracker.update(rec, (*claim).drop)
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
	for _, rec := range pending {
		n.postLocked(Release(rec))
		if t.claim(rec).pending() {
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
	n.mu.UnlockAndRun()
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

func (n *Node) abandoned() []*Record {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	n.dropExpiredLocked(time.Now())
	return n.tracker.collect((*claim).abandoned)
}

// anyExists checks the keys of records, and reports whether the server confirms one before ctx is done.
func (n *Node) anyExists(ctx context.Context, records []*Record) bool {
	results := make(chan *Result, len(records))
	for _, rec := range records {
		n.Send(&Call{Op: new(Check(rec)), Receiver: ReceiverFunc(func(r *Result) { results <- r })})
	}
	for range records {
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

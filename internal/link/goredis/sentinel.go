package goredis

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// go-redis's failover clients learn of a failover from one Pub/Sub message. One that misses it keeps
// using the old master for as long as that is reachable, where it would be granted held locks. So
// a transport that has commands to send makes the client query its Sentinel every second.
// The client asks only one, so the old master can still vote while that one does not know of the failover.

const (
	sentinelInterval = time.Second
	sentinelMaxAge   = 1500 * time.Millisecond // after that, commands wait for the next query, up to LookupWait

	// sentinelPatience outlasts a default client's retries. go-redis turns from a silent Sentinel to
	// another only after these, and only if the context is still alive.
	sentinelPatience = 2 * time.Minute

	// maxSentinelCalls is how many dead connections to the Sentinel a query can pass over. The client
	// keeps one for each dial that has overlapped with another.
	maxSentinelCalls = 8
	minSentinelDelay = 100 * time.Millisecond // between two of these calls
)

// A masterLookup keeps a failover client's view of its master current.
type masterLookup struct {
	failed atomic.Bool // a call has failed since the last query began

	mu        sync.Mutex // guards the fields below
	startedAt time.Time
	running   chan struct{} // closed when the query ends; nil if there is none
	staleAt   time.Time     // when a query last began on a view that was too old
	took      time.Duration // the last query
}

// masterLookupFor returns nil unless the client has its own source for the master's address.
func masterLookupFor(r *route) *masterLookup {
	switch {
	case r.single != nil && isFailoverClient(r.single):
		return &sharedBy(r.single).masterLookup
	case r.cluster != nil && r.cluster.Options().ClusterSlots != nil: // as a FailoverClusterClient has
		return &sharedBy(r.cluster).masterLookup
	}
	return nil
}

// lookUpMaster returns when the client's view of its master is recent. Sentinels that are down do not
// stop the master, so it waits only briefly.
func (t *Transport) lookUpMaster(ctx context.Context) {
	if t.masterLookup == nil {
		return
	}
	running, staleAt := t.masterLookup.start(t)
	if wait := t.cfg.LookupWait - time.Since(staleAt); running != nil && wait > 0 {
		link.Sleep(ctx, wait, running)
	}
}

// start has t run a query if one is due. It returns the query that is running, and staleAt.
func (c *masterLookup) start(t *Transport) (running <-chan struct{}, staleAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if age := time.Since(c.startedAt); c.running == nil && age >= sentinelInterval && t.ctx.Err() == nil {
		c.startedAt = time.Now()
		c.failed.Store(false)
		c.running = make(chan struct{})
		if age > sentinelMaxAge {
			c.staleAt = c.startedAt
		}
		delay := min(max(2*c.took, minSentinelDelay), sentinelInterval)
		t.calls.Go(func() { c.run(t, delay) })
	}
	return c.running, c.staleAt
}

// run runs a query.
func (c *masterLookup) run(t *Transport, delay time.Duration) {
	took, err := c.query(t, delay)
	if r := t.route.Load(); err == nil && r.cluster != nil {
		ctx, cancel := context.WithTimeout(context.Background(), t.cfg.ConnectTimeout)
		defer cancel()
		r.reloadSlots(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.took = took
	close(c.running)
	c.running = nil
}

// query returns the duration and result of a first call, or of a later one that succeeds sooner. A call may
// have picked a dead connection, which stays in use until the client's timeout, so the next gets another.
//
// Only the first call is patient, because go-redis holds a lock during its last retries, which the
// application's dials and Close need too.
func (c *masterLookup) query(t *Transport, delay time.Duration) (took time.Duration, err error) {
	type result struct {
		took time.Duration
		err  error
	}
	results := make(chan result, maxSentinelCalls)
	timeout := sentinelPatience
	for call := range maxSentinelCalls {
		start, patience := time.Now(), timeout
		t.calls.Go(func() {
			if err := c.call(t.route.Load(), patience); call == 0 || err == nil {
				results <- result{time.Since(start), err}
			}
		})
		select {
		case r := <-results:
			return r.took, r.err
		case <-time.After(delay):
			timeout = t.cfg.ConnectTimeout
		}
	}
	r := <-results
	return r.took, r.err
}

// call makes the client look up its master. Nothing cancels it: other transports rely on it, and go-redis
// answers a cancellation by disconnecting from its Sentinel.
func (c *masterLookup) call(r *route, timeout time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if r.cluster != nil {
		_, err = r.cluster.Options().ClusterSlots(ctx)
	} else {
		err = queryMaster(ctx, r.single)
	}
	if err != nil {
		c.failed.Store(true)
	}
	return err
}

// repeatFailed starts a query if a call has failed. That may have cost the client its subscription
// to the Sentinel, which only a query that succeeds restores. c may be nil.
func (c *masterLookup) repeatFailed(t *Transport) {
	if c != nil && c.failed.Load() {
		c.start(t)
	}
}

package link

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// go-redis's failover clients learn of a failover from one Pub/Sub message. One that misses it keeps
// using the old master for as long as that is reachable, where it would be granted held locks. So
// a transport that has commands to send makes the client query its Sentinel every second.

const (
	sentinelInterval = time.Second
	sentinelMaxAge   = 1500 * time.Millisecond // after that, commands wait for the next query
	sentinelMaxWait  = 250 * time.Millisecond  // Sentinels that are down do not stop the master

	// sentinelPatience outlasts a default client's retries. go-redis turns from a silent Sentinel to
	// another only after these, and only if the context is still alive.
	sentinelPatience = 2 * time.Minute

	// maxSentinelCalls is how many dead connections to the Sentinel a query can pass over. The client
	// keeps one for each dial that has overlapped with another.
	maxSentinelCalls = 8
)

// failoverClientAddr is the Options.Addr of a client from redis.NewFailoverClient.
const failoverClientAddr = "FailoverClient"

// A masterCheck keeps a failover client's view of its master current. All transports on the client
// share it, because some programs create a manager for each request.
type masterCheck struct {
	failed atomic.Bool // a call has failed since the last query began

	mu        sync.Mutex // guards the fields below
	startedAt time.Time
	running   chan struct{} // closed when the query ends; nil if there is none
	waitUntil time.Time     // for the query that is running
	took      time.Duration // the last query
}

var (
	failoverChecks perClient[redis.Client, *masterCheck]
	slotsChecks    perClient[redis.ClusterClient, *masterCheck]
)

// masterCheckFor returns nil unless the client has its own source for the master's address.
func masterCheckFor(r *route) (c *masterCheck) {
	create := func() *masterCheck { return new(masterCheck) }
	switch {
	case r.single != nil && r.single.Options().Addr == failoverClientAddr:
		c, _ = failoverChecks.get(r.single, create)
	case r.cluster != nil && r.cluster.Options().ClusterSlots != nil: // as a FailoverClusterClient has
		c, _ = slotsChecks.get(r.cluster, create)
	}
	return c
}

// checkMaster returns when the client's view of its master is recent.
func (p *pooled) checkMaster(ctx context.Context) {
	if p.masterCheck == nil {
		return
	}
	if running, wait := p.masterCheck.start(p); running != nil && wait > 0 {
		sleep(ctx, wait, running)
	}
}

// start has p run a query if one is due. It returns the query that is running, and how long to wait for it.
func (c *masterCheck) start(p *pooled) (running <-chan struct{}, wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if age := time.Since(c.startedAt); c.running == nil && age >= sentinelInterval && p.ctx.Err() == nil {
		c.startedAt = time.Now()
		c.failed.Store(false)
		c.running = make(chan struct{})
		if age > sentinelMaxAge {
			c.waitUntil = c.startedAt.Add(sentinelMaxWait)
		}
		delay := min(max(2*c.took, minHedgeDelay), sentinelInterval)
		p.calls.Go(func() { c.run(p, delay) })
	}
	return c.running, time.Until(c.waitUntil)
}

// run runs a query. Nothing cancels its calls: other transports rely on them, and go-redis answers a
// cancellation by disconnecting from its Sentinel. Only one call is patient, because go-redis holds a lock
// during the last retries, which the application's dials and Close need too.
func (c *masterCheck) run(p *pooled, hedgeDelay time.Duration) {
	r := p.route.Load()
	query := hedge{calls: &p.calls, limit: maxSentinelCalls, delay: hedgeDelay}
	took, err := query.run(context.Background(), func(first bool) error {
		timeout := p.cfg.ConnectTimeout
		if first {
			timeout = sentinelPatience
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		err := r.queryMaster(ctx)
		if err != nil {
			c.failed.Store(true) // perhaps after run has returned
		}
		return err
	})
	if err == nil && r.cluster != nil { // not hedged, because go-redis joins concurrent reloads
		ctx, cancel := context.WithTimeout(context.Background(), p.cfg.ConnectTimeout)
		defer cancel()
		r.reloadSlots(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.took = took
	close(c.running)
	c.running = nil
}

// repeatFailed starts a query if a call has failed. That may have cost the client its subscription
// to the Sentinel, which only a query that succeeds restores. c may be nil.
func (c *masterCheck) repeatFailed(p *pooled) {
	if c != nil && c.failed.Load() {
		c.start(p)
	}
}

// queryMaster makes the client look up its master. A FailoverClient does that for each dial, and then
// closes its connections to any other server.
func (r *route) queryMaster(ctx context.Context) error {
	if r.cluster != nil {
		_, err := r.cluster.Options().ClusterSlots(ctx)
		return err
	}
	options := r.single.Options()
	conn, err := options.Dialer(ctx, options.Network, options.Addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

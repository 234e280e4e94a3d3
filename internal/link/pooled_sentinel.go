package link

import (
	"context"
	"sync"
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
)

// failoverClientAddr is the Options.Addr of a client from redis.NewFailoverClient.
const failoverClientAddr = "FailoverClient"

// A masterCheck keeps a failover client's view of its master current. All transports on the client
// share it, because some programs create a manager for each request.
type masterCheck struct {
	mu        sync.Mutex // guards the fields below
	startedAt time.Time
	running   chan struct{} // closed when the query ends; nil if there is none
	waitUntil time.Time     // for the query that is running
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
		c.running = make(chan struct{})
		if age > sentinelMaxAge {
			c.waitUntil = c.startedAt.Add(sentinelMaxWait)
		}
		p.calls.Go(func() { c.run(p) })
	}
	return c.running, time.Until(c.waitUntil)
}

// run runs a query. Closing p does not cancel it, because other transports rely on it.
func (c *masterCheck) run(p *pooled) {
	ctx, cancel := context.WithTimeout(context.Background(), p.cfg.ConnectTimeout)
	defer cancel()
	p.queryMaster(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.running)
	c.running = nil
}

// queryMaster makes the client look up its master. A FailoverClient does that for each dial, and then
// closes its connections to any other server.
func (p *pooled) queryMaster(ctx context.Context) {
	r := p.route.Load()
	if r.cluster != nil {
		r.reloadSlots(ctx)
		return
	}
	options := r.single.Options()
	if conn, err := options.Dialer(ctx, options.Network, options.Addr); err == nil {
		_ = conn.Close()
	}
}

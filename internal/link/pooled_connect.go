package link

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// maxBlockedProbes limits the connections that a silent server takes from a client without timeouts.
const maxBlockedProbes = 2

// connect identifies the server behind the client, and has the handler accept it.
func (p *pooled) connect() (Server, error) {
	if err := p.restoreFailed(); err != nil {
		return Server{}, p.explain(err)
	}
	ctx, cancel := context.WithTimeout(p.ctx, p.cfg.ConnectTimeout)
	defer cancel()
	server, err := p.handshake(ctx)
	if err != nil {
		p.handshakeFailed(err)
		return Server{}, p.explain(err)
	}
	p.handshakes = make(chan struct{}, maxBlockedProbes) // earlier ones are blocked on dead connections
	return server, p.handler.Accept(&server, func(commands ...[]string) ([]Reply, error) {
		return bounded(ctx, p, p.handshakes, func() ([]Reply, error) {
			return execOn(ctx, p.route.Load().client, commands...)
		})
	})
}

func (p *pooled) explain(err error) error {
	if isDisconnect(err) && !p.ownsClient { // go-redis always sends HELLO, so the causes look alike
		return fmt.Errorf("%w; twemproxy, which is not supported, does this too", p.cfg.explain(err))
	}
	return p.cfg.explain(err)
}

// restoreFailed restores the user's client after a failure of its connections.
func (p *pooled) restoreFailed() error {
	p.mu.Lock()
	failed := p.failed
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(p.ctx, p.cfg.ConnectTimeout)
	defer cancel()
	p.checkMaster(ctx)
	if failed == nil || p.ownsClient {
		return nil
	}
	if err := failed.restore(ctx); err != nil {
		return err
	}
	p.handshakes = make(chan struct{}, maxBlockedProbes)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failed = nil
	return nil
}

// handshakeFailed prepares the next attempt.
func (p *pooled) handshakeFailed(err error) {
	r := p.route.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.ownsClient, p.ctx.Err() != nil:
	case r.cluster != nil:
		r.cluster.ReloadState(p.ctx)
	case isTimeout(err), isDisconnect(err):
		p.failed = p.shardAtLocked("")
		p.failed.silent = isTimeout(err)
	}
}

// bounded calls f, but returns when ctx is done. By default, a go-redis client ignores deadlines.
// The capacity of running limits the calls that have not returned.
func bounded[T any](ctx context.Context, p *pooled, running chan struct{}, f func() (T, error)) (zero T, _ error) {
	select {
	case running <- struct{}{}:
	case <-ctx.Done():
		return zero, ctx.Err()
	}
	var value T
	done := make(chan error, 1)
	p.calls.Go(func() {
		var err error
		value, err = f()
		<-running
		done <- err
	})
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}

// handshake identifies the server. If the pool's connections lead to the wrong one, it tries new ones.
func (p *pooled) handshake(ctx context.Context) (Server, error) {
	if p.ownsClient {
		return p.connectCluster(ctx)
	}
	server, err := p.identify(ctx)
	demoted := err == nil && server.Role == "replica" || HasCode(Sanitize(err), "MASTERDOWN")
	if !demoted && !errors.Is(err, errOtherServer) {
		return server, err
	}
	p.dropIdle(ctx)
	return p.identify(ctx)
}

// dropIdle discards the idle connections, because they lead to a server that the address may have
// left. It discards all only once, since the application reconnects while the address stays.
func (p *pooled) dropIdle(ctx context.Context) {
	limit := math.MaxInt
	if p.droppedIdle {
		limit = maxPipelines
	}
	defer func() { p.droppedIdle = p.droppedIdle || ctx.Err() == nil }() // a large pool may take several attempts
	_, _ = bounded(ctx, p, p.handshakes, func() (struct{}, error) {
		r := p.route.Load()
		if r.cluster != nil {
			r.reloadSlots(ctx)
		}
		client, err := r.serverFor(ctx, "0")
		if err == nil {
			pool{client, &p.calls}.dropIdle(ctx, limit)
		}
		return struct{}{}, err
	})
}

// identify describes the server behind the user's client, and checks that it is only one.
func (p *pooled) identify(ctx context.Context) (server Server, err error) {
	r := p.route.Load()
	describe := func() (*Server, error) {
		server, err = bounded(ctx, p, p.handshakes, func() (Server, error) { return p.describeAny(ctx, r) })
		return &server, err
	}
	if r.cluster != nil {
		_, _ = describe()
		return server, err
	}
	if r.single == nil {
		err = p.balancer.run(ctx, describe)
		return server, err
	}
	verified, _ := verifiedMasters.get(r.single, func() *atomic.Value { return new(atomic.Value) })
	if runID, _ := verified.Load().(string); runID != "" {
		p.balancer.verified = runID
		p.balancer.early = 0
	}
	err = p.balancer.run(ctx, describe)
	verified.Store(p.balancer.verified)
	return server, err
}

// verifiedMasters holds the last balancerCheck.verified of each client, because some programs create a
// manager for each request.
var verifiedMasters perClient[redis.Client, *atomic.Value]

// witness implements balancerCheck.witness.
func (p *pooled) witness(ctx context.Context) ([]Reply, error) {
	client, err := p.route.Load().serverFor(ctx, "")
	if err != nil {
		return nil, err
	}
	return pool{client, &p.calls}.execAside(ctx, witnessCommands)
}

// describe identifies the server behind via, which is the client of r or one of its masters.
func (p *pooled) describe(ctx context.Context, r *route, via redis.Cmdable) (Server, error) {
	hello := r.helloCommand()
	replies, err := execOn(ctx, via, slices.Concat([][]string{{"PING"}}, p.cfg.describeCommands(hello))...)
	if err != nil {
		return Server{}, err
	}
	if err := replies[0].Error(); err != nil {
		return Server{}, err
	}
	server := p.cfg.describe(hello, replies[1:])
	err = p.cfg.Scripts.load(&server, func(commands ...[]string) ([]Reply, error) { return execOn(ctx, via, commands...) })
	if err != nil {
		return Server{}, err
	}
	if server.IsCluster() {
		return p.describeCluster(ctx, r, via, server)
	}
	return server, nil
}

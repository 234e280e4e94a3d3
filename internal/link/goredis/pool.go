package goredis

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// A pool is a client's connections to one server. go-redis discards a connection only when a command on
// it fails. With many bad ones, that takes longer than a renewed lock can wait, so the methods of a pool
// send the commands that make go-redis discard them all.
type pool struct {
	client redis.UniversalClient
	calls  *sync.WaitGroup // runs the calls that may outlive a method
}

// minPingTimeout is the least time that an idle connection gets to show that it is alive.
const minPingTimeout = 100 * time.Millisecond

// pingNew connects to the server for a subscription, which is not part of the pool. It returns nil if
// the server replies to the client's handshake.
func (p pool) pingNew(ctx context.Context) error {
	pubsub := p.within(ctx).Subscribe(ctx)
	defer func() { _ = pubsub.Close() }()
	return ignoreReply(pubsub.Ping(ctx))
}

// awaitWrites returns nil when the server executes writes. If it is known to be reachable, a failed dial
// is retried, because after several the pool repeats their error for a second without dialing.
func (p pool) awaitWrites(ctx context.Context, reachable bool) error {
	for {
		// CLIENT PAUSE holds back every script. The last argument is for hooks that expect a key.
		err := p.probe(ctx, "EVAL", "return 1", "0", "")
		if !reachable || !link.IsDialError(err) || ctx.Err() != nil {
			return err
		}
		link.Sleep(ctx, minPingTimeout, nil)
	}
}

// dropDead discards idle connections until one replies. Those that the server has closed fail at once.
// A silent one, which a NAT has dropped, costs the whole timeout, so the rest are then tried together.
func (p pool) dropDead(ctx context.Context, timeout time.Duration) {
	for range p.idle() {
		switch err := p.pingIdle(ctx, 1, timeout); {
		case err == nil:
			return
		case !link.IsDisconnect(err):
			_ = p.pingIdle(ctx, p.idle(), timeout)
			return
		}
	}
}

// pingIdle pings on n connections at once, and returns the first error.
func (p pool) pingIdle(ctx context.Context, n int, timeout time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results := make(chan error, n)
	for range n {
		p.calls.Go(func() { results <- p.probe(ctx, "PING") })
	}
	overdue := time.After(2 * timeout) // the client may ignore the deadline
	for range n {
		select {
		case result := <-results:
			err = cmp.Or(err, result)
		case <-overdue:
			return ctx.Err()
		}
	}
	return err
}

// dropIdle discards up to n idle connections, because they lead to the wrong server. It stops early
// if the pool replaces them to keep its MinIdleConns.
func (p pool) dropIdle(ctx context.Context, n int) {
	for idle := p.idle(); n > 0 && idle > 0 && ctx.Err() == nil; n-- {
		_ = execOnce(ctx, p.within(ctx), []string{"QUIT"}, []string{"PING"}) // the PING finds it closed
		before := idle
		idle = p.idle()
		if idle >= before {
			return
		}
	}
}

// idle returns the number of idle connections that a pipeline may get.
func (p pool) idle() int {
	stats := p.client.PoolStats()
	if stats.PipelineStats != nil {
		return int(stats.PipelineStats.IdleConns)
	}
	return int(stats.IdleConns)
}

// probe sends a command on one connection. It returns nil if the server replies, even with an error.
func (p pool) probe(ctx context.Context, args ...string) error {
	var err error
	whenPoolHasRoom(ctx, func() bool {
		err = execOnce(ctx, p.within(ctx), args)
		return errors.Is(err, redis.ErrPoolExhausted)
	})
	return ignoreReply(err)
}

// within returns a client that gives up its connection at the deadline of ctx, which by default
// go-redis ignores. That is not possible with a wrapper that hides its client.
func (p pool) within(ctx context.Context) redis.UniversalClient {
	client, isBare := p.client.(*redis.Client)
	if !isBare || link.SetsNoDeadlines(client) {
		return p.client
	}
	return client.WithTimeout(timeLeft(ctx))
}

// timeLeft returns the positive time until the deadline of ctx, which must have one.
func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return max(time.Until(deadline), time.Millisecond)
}

func ignoreReply(err error) error {
	if _, replied := errors.AsType[redis.Error](err); replied {
		return nil
	}
	return err
}

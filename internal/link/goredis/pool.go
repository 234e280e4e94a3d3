package goredis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// A pool is a client's connections to one server. go-redis discards a connection when a write on it times
// out, finds it closed, or is refused by a demoted master. With many such connections, that takes longer
// than a renewed lock can wait, so restore sends a harmless write on all of them.
type pool struct {
	client redis.UniversalClient
	calls  *sync.WaitGroup // runs the calls that may outlive a method
	key    string          // that the server should serve
}

// minProbeTimeout is the least time that an idle connection gets to show that it is alive.
const minProbeTimeout = 100 * time.Millisecond

// probeTTL is the invalid argument of a probe's write.
const probeTTL = "redlock-probe"

var (
	errDemoted  = errors.New("the address leads to a replica")
	errWritable = fmt.Errorf("%w that accepts writes", errDemoted)
)

// restore returns nil when a new connection leads to a master that executes writes, and the pool has no
// bad ones. It calls replied in between. A server that is frozen or paused costs the application no connection.
func (p pool) restore(ctx context.Context, probes probes, replied func()) error {
	start := time.Now()
	err := p.verdict(runProbe(ctx, probes, func(ctx context.Context) ([]link.Reply, error) {
		return execAside(ctx, p.client, p.masterProbe())
	}))
	_, isBare := p.client.(*redis.Client) // else that has used the pool
	reachable := err == nil
	switch {
	case reachable:
		replied()
	case errors.Is(err, errDemoted), link.IsTimeout(err) && isBare, p.idle() == 0 && link.IsDialError(err):
		return err
	}
	timeout := max(minProbeTimeout, min(2*time.Since(start), probes.timeout/4))
	p.sweep(ctx, 1, timeout) // first, because a Limiter may refuse more
	p.sweep(ctx, maxPipelines, timeout)
	// After several failed dials, the pool repeats their error for a second without dialing.
	dialFails := func() bool { return link.IsDialError(p.probe(ctx, 1, timeout, p.masterProbe())) }
	for reachable && p.idle() == 0 && time.Since(start) < probes.timeout && dialFails() {
		link.Sleep(ctx, minProbeTimeout, nil)
	}
	return nil
}

// sweep probes the idle connections until the next n are good. One that the server has closed fails at once.
// After any other failure, the rest are probed together.
func (p pool) sweep(ctx context.Context, n int, timeout time.Duration) {
	for range p.idle() {
		switch err := p.probe(ctx, min(p.idle(), n), timeout, p.masterProbe()); {
		case err == nil:
			return
		case errors.Is(err, errWritable): // go-redis discards only broken connections: QUIT breaks them, and PING shows it
			_ = p.probe(ctx, p.idle(), timeout, [][]string{{"QUIT"}, {"PING"}})
			return
		case !link.IsDisconnect(err):
			_ = p.probe(ctx, p.idle(), timeout, p.masterProbe())
			return
		}
	}
}

// probe sends commands on n connections at once, and returns the first error.
func (p pool) probe(ctx context.Context, n int, timeout time.Duration, commands [][]string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results := make(chan error, n)
	for range n {
		p.calls.Go(func() { results <- p.verdict(execOnce(ctx, within(ctx, p.client), commands)) })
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

// write returns a command that changes nothing. The server delays, redirects or refuses it like any write
// before it finds the argument invalid. See also probeCmd.
func (p pool) write() []string { return []string{"PEXPIRE", p.key, probeTTL} }

// masterProbe returns the commands that show whether a connection leads to a master that executes writes.
func (p pool) masterProbe() [][]string { return [][]string{p.write(), link.InfoReplicationCommand} }

// verdict returns nil if the replies to masterProbe have come from a master.
func (p pool) verdict(replies []link.Reply, err error) error {
	if _, refused := errors.AsType[redis.Error](err); refused {
		return nil // the handshake reports it
	}
	if err != nil {
		return err
	}
	client, isBare := p.client.(*redis.Client)
	reply := &replies[0]
	toItself := isBare && reply.HasCode("MOVED ") && parseRedirect(reply, client).address == client.Options().Addr
	switch {
	case toItself || reply.HasCode("READONLY"):
		return errDemoted
	case replies[1].IsFromReplica() && !reply.NeedsReconnect():
		return errWritable
	}
	return nil
}

// idle returns the number of idle connections that a pipeline may get.
func (p pool) idle() int {
	stats := p.client.PoolStats()
	if stats.PipelineStats != nil {
		return int(stats.PipelineStats.IdleConns)
	}
	return int(stats.IdleConns)
}

// within returns a client that gives up its connection at the deadline of ctx, which by default
// go-redis ignores. That is not possible with a wrapper that hides its client.
func within(ctx context.Context, via redis.UniversalClient) redis.UniversalClient {
	client, isBare := via.(*redis.Client)
	if !isBare || link.SetsNoDeadlines(client) {
		return via
	}
	return client.WithTimeout(timeLeft(ctx))
}

// timeLeft returns the positive time until the deadline of ctx, which must have one.
func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return max(time.Until(deadline), time.Millisecond)
}

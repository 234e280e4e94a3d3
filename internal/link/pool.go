package link

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A pool is a client's connections to one server. go-redis does not expose them, and discards one
// only when a command on it fails. The methods of a pool send the commands that make it do so.
type pool struct {
	client redis.UniversalClient
	calls  *sync.WaitGroup // runs the calls that may outlive a method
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
func (p pool) within(ctx context.Context) redis.UniversalClient {
	client, isBare := p.client.(*redis.Client)
	deadline, hasDeadline := ctx.Deadline()
	if !isBare || !hasDeadline {
		return p.client
	}
	return client.WithTimeout(max(time.Until(deadline), time.Millisecond))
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

func ignoreReply(err error) error {
	if _, replied := errors.AsType[redis.Error](err); replied {
		return nil
	}
	return err
}

// awaitWrites returns nil when the server executes writes. CLIENT PAUSE holds back every script.
func (p pool) awaitWrites(ctx context.Context) error { return p.probe(ctx, emptyScriptCommand...) }

// pingNew pings the server on a new connection, and returns how long that took. It hedges, because a
// failover client first looks up its master, on a connection that may be dead.
func (p pool) pingNew(ctx context.Context) (took time.Duration, err error) {
	ping := hedge{calls: p.calls, limit: 3, delay: minHedgeDelay}
	return ping.run(ctx, func(bool) error { return p.pingAside(ctx) })
}

// pingAside pings on the connection of a subscription, which is not part of the pool.
func (p pool) pingAside(ctx context.Context) error {
	pubsub := p.within(ctx).Subscribe(ctx)
	defer func() { _ = pubsub.Close() }()
	if err := pubsub.Ping(ctx); err != nil {
		return ignoreReply(err)
	}
	deadline, _ := ctx.Deadline()
	_, err := receiveWithin(ctx, pubsub, max(time.Until(deadline), time.Millisecond))
	return ignoreReply(err)
}

var errNoReplies = errors.New("the commands were not sent")

// execAside sends commands on a new connection that is not part of the pool. Only a subscription gets
// such a connection, and only OnConnect can use it for other commands. Behind a wrapper that hides its
// client, execAside has to use the pool.
func (p pool) execAside(ctx context.Context, commands [][]string) ([]Reply, error) {
	clone, _ := p.within(ctx).(*redis.Client)
	if client, _ := p.client.(*redis.Client); client == nil || clone.Options() == client.Options() {
		return tryExecOn(ctx, p.client, commands)
	}
	replies, err := []Reply(nil), errNoReplies
	onConnect := clone.Options().OnConnect
	clone.Options().OnConnect = func(ctx context.Context, conn *redis.Conn) error {
		if onConnect != nil {
			if err := onConnect(ctx, conn); err != nil {
				return err
			}
		}
		replies, err = tryExecOn(ctx, conn, commands)
		return err
	}
	pubsub := clone.Subscribe(ctx)
	_ = pubsub.Ping(ctx) // connects
	_ = pubsub.Close()
	return replies, err
}

// dropBroken discards the idle connections that the server has closed, one at a time.
func (p pool) dropBroken(ctx context.Context) error {
	for range p.idle() {
		if err := p.probe(ctx, "PING"); !isDisconnect(err) {
			return err
		}
	}
	return nil
}

// dropSilent pings on n idle connections at once, which discards those that do not reply within
// timeout. It reports whether all have replied.
func (p pool) dropSilent(ctx context.Context, n int, timeout time.Duration) (allReplied bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results := make(chan error, n)
	for range n {
		p.calls.Go(func() { results <- p.probe(ctx, "PING") })
	}
	overdue := time.After(2 * timeout)
	allReplied = true
	for range n {
		select {
		case err := <-results:
			allReplied = allReplied && err == nil
		case <-overdue:
			return false
		}
	}
	return allReplied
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

// maxPoolBackoff limits the delay before another attempt to get a connection from a full pool.
const maxPoolBackoff = 8 * time.Millisecond

// whenPoolHasRoom calls send until the pool has a connection for it, or ctx is done. A pool with
// MaxActiveConns fails at once when it is full, which says nothing about the server.
func whenPoolHasRoom(ctx context.Context, send func() (busy bool)) {
	for backoff := 100 * time.Microsecond; send() && ctx.Err() == nil; backoff = min(2*backoff, maxPoolBackoff) {
		sleep(ctx, backoff, nil)
	}
}

// execOnce sends commands on one pipeline connection, without the client's retries and backoff.
func execOnce(ctx context.Context, via redis.Cmdable, commands ...[]string) error {
	pipe := via.Pipeline()
	for _, args := range commands {
		_ = pipe.Process(ctx, &onceCmd{Cmd: redis.NewCmd(ctx, appendAny(nil, args)...)})
	}
	_, err := pipe.Exec(ctx)
	return err
}

// execOn sends idempotent commands in one pipeline. The client may retry them.
func execOn(ctx context.Context, via redis.Cmdable, commands ...[]string) (replies []Reply, err error) {
	whenPoolHasRoom(ctx, func() bool {
		replies, err = tryExecOn(ctx, via, commands)
		return errors.Is(err, redis.ErrPoolExhausted)
	})
	return replies, err
}

func tryExecOn(ctx context.Context, via redis.Cmdable, commands [][]string) ([]Reply, error) {
	pipe := via.Pipeline()
	sent := make([]*redis.Cmd, len(commands))
	for i, args := range commands {
		sent[i] = pipe.Do(ctx, appendAny(nil, args)...)
	}
	_, execErr := pipe.Exec(ctx)
	replies := make([]Reply, len(sent))
	for i, cmd := range sent {
		reply, err := replyOf(cmd, execErr)
		if err != nil {
			return nil, err
		}
		replies[i] = reply
	}
	return replies, nil
}

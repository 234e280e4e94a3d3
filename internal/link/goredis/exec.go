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

// maxPoolBackoff limits the delay before another attempt to get a connection from a full pool.
const maxPoolBackoff = 8 * time.Millisecond

// whenPoolHasRoom calls send until the pool has a connection for it, or ctx is done. A pool with
// MaxActiveConns fails at once when it is full, which says nothing about the server.
func whenPoolHasRoom(ctx context.Context, send func() (busy bool)) {
	for backoff := 100 * time.Microsecond; send() && ctx.Err() == nil; backoff = min(2*backoff, maxPoolBackoff) {
		link.Sleep(ctx, backoff, nil)
	}
}

// execOnce sends commands on one pipeline connection, without the client's retries and backoff.
func execOnce(ctx context.Context, via redis.Cmdable, commands [][]string) ([]link.Reply, error) {
	pipe := via.Pipeline()
	sent := make([]*redis.Cmd, len(commands))
	for i, args := range commands {
		sent[i] = newCmd(ctx, appendAny(nil, args))
		_ = pipe.Process(ctx, wrapProbe(args, &onceCmd{Cmd: sent[i]}))
	}
	return execPipeline(ctx, pipe, sent)
}

// execOn sends idempotent commands in one pipeline. The client may retry them.
func execOn(ctx context.Context, via redis.Cmdable, commands ...[]string) (replies []link.Reply, err error) {
	whenPoolHasRoom(ctx, func() bool {
		replies, err = tryExecOn(ctx, via, commands)
		return errors.Is(err, redis.ErrPoolExhausted)
	})
	return replies, err
}

func tryExecOn(ctx context.Context, via redis.Cmdable, commands [][]string) ([]link.Reply, error) {
	pipe := via.Pipeline()
	sent := make([]*redis.Cmd, len(commands))
	for i, args := range commands {
		sent[i] = newCmd(ctx, appendAny(nil, args))
		_ = pipe.Process(ctx, wrapProbe(args, sent[i]))
	}
	return execPipeline(ctx, pipe, sent)
}

// execPipeline returns the replies to the commands of pipe, or the first reason for a missing one.
func execPipeline(ctx context.Context, pipe redis.Pipeliner, sent []*redis.Cmd) ([]link.Reply, error) {
	_, execErr := pipe.Exec(ctx)
	replies := make([]link.Reply, len(sent))
	for i, cmd := range sent {
		reply, err := replyOf(cmd, execErr)
		if err != nil {
			return nil, err
		}
		replies[i] = reply
	}
	return replies, nil
}

// replyOf returns the server's reply to cmd, which may be an error reply, or why there is none.
func replyOf(cmd *redis.Cmd, execErr error) (link.Reply, error) {
	value, err := cmd.Result()
	unread := value == noReply{}
	switch {
	case err == nil && value != nil && !unread:
		return toReply(value), nil
	case isUnknownMaster(cmp.Or(err, execErr)):
		return link.Reply{}, errUnknownMaster
	case err == nil:
		return link.Reply{}, cmp.Or(execErr, errSkipped)
	case errors.Is(err, redis.Nil) && unread:
		return link.Reply{}, errNilOnConnect
	case errors.Is(err, redis.Nil):
		return toReply(nil), nil
	}
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return link.Reply{Kind: link.KindError, Text: []byte(reply.Error())}, nil
	}
	return link.Reply{}, err
}

// toReply converts a value that go-redis has decoded from RESP2 or RESP3. A status becomes a string.
func toReply(value any) link.Reply {
	array := link.Reply{Kind: link.KindArray}
	switch value := value.(type) {
	case nil:
		return link.Reply{Kind: link.KindString, Null: true}
	case int64:
		return link.Reply{Kind: link.KindInteger, N: value}
	case []any:
		for _, item := range value {
			array.Items = append(array.Items, toReply(item))
		}
	case map[any]any:
		for name, item := range value {
			array.Items = append(array.Items, toReply(name), toReply(item))
		}
	default:
		return link.Reply{Kind: link.KindString, Text: fmt.Append([]byte{}, value)}
	}
	return array
}

func appendAny(to []any, args []string) []any {
	for _, arg := range args {
		to = append(to, arg)
	}
	return to
}

func isRedirect(err error) bool {
	_, moved := redis.IsMovedError(err)
	_, ask := redis.IsAskError(err)
	return moved || ask
}

func neverSent(err error) bool {
	return link.IsDialError(err) || errors.Is(err, redis.ErrClosed) || errors.Is(err, redis.ErrClusterTopologyUnhealthy) ||
		errors.Is(err, redis.ErrPoolTimeout) || errors.Is(err, redis.ErrPoolExhausted) || errors.Is(err, errNilOnConnect)
}

// maxBlockedProbes limits the connections that a silent server takes from a client without timeouts.
const maxBlockedProbes = 2

// probes runs the calls that find out whether a server works. By default, a go-redis client ignores
// deadlines, so each call has its own goroutine. Once the server works, the calls that are still blocked
// have dead connections, and a new probes takes over.
type probes struct {
	calls   *sync.WaitGroup
	timeout time.Duration // of each call
	running chan struct{} // its capacity limits the calls that have not returned
}

func (t *Transport) newProbes() probes {
	return probes{&t.calls, t.cfg.ConnectTimeout, make(chan struct{}, maxBlockedProbes)}
}

// runProbe calls f, but returns when ctx is done or the timeout has passed.
func runProbe[T any](ctx context.Context, p probes, f func(context.Context) (T, error)) (zero T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	select {
	case p.running <- struct{}{}:
	case <-ctx.Done():
		return zero, ctx.Err()
	}
	var value T
	done := make(chan error, 1)
	p.calls.Go(func() {
		var err error
		value, err = f(ctx)
		<-p.running
		done <- err
	})
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}

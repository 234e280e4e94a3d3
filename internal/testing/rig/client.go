package rig

import (
	"context"
	"errors"
	"net"
	"regexp"
	"runtime/debug"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
)

// DialFrom returns a dialer that does not let go-redis replace a broken Pub/Sub connection, which the library would
// close unused. go-redis holds a mutex meanwhile, and fake time stands still once another goroutine waits for that.
// A cluster needs it even by address, because the library reaches that through go-redis.
func DialFrom(host *fakeredis.Host) Dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if replacesSubscription.Match(debug.Stack()) {
			return nil, errors.New("not redialed")
		}
		return host.DialContext(ctx, network, address)
	}
}

var replacesSubscription = regexp.MustCompile(`\(\*PubSub\)\.(reconnect|ReceiveTimeout)`)

// PipelineHook intercepts pipelines only. Lock commands are sent in
// pipelines, so hooks need not implement ProcessHook.
type PipelineHook func(cmds []redis.Cmder, next func() error) error

// DialHook returns next.
func (PipelineHook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook returns next.
func (PipelineHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

// ProcessPipelineHook calls h for each pipeline.
func (h PipelineHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h(cmds, func() error { return next(ctx, cmds) })
	}
}

// BeforeEach returns a hook that calls f with each command before it is sent.
func BeforeEach(f func(redis.Cmder)) PipelineHook {
	return func(cmds []redis.Cmder, next func() error) error {
		for _, cmd := range cmds {
			f(cmd)
		}
		return next()
	}
}

// Limiter is a redis.Limiter that refuses everything while it is set.
type Limiter struct{ atomic.Bool }

// Allow returns an error while l is set.
func (l *Limiter) Allow() error {
	if l.Load() {
		return errors.New("rate limit exceeded")
	}
	return nil
}

// ReportResult does nothing.
func (*Limiter) ReportResult(error) {}

// UseClient replaces the rig's manager with one on a client for the first node.
func UseClient(r *Rig, options redis.Options) *redis.Client {
	client := r.NewClient(options)
	r.Manager = r.NewManager(OnClient(client))
	return client
}

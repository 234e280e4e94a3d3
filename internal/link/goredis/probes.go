package goredis

import (
	"context"
	"sync"
	"time"
)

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

// run is runProbe for a call without a value.
func (p probes) run(ctx context.Context, f func(context.Context) error) error {
	_, err := runProbe(ctx, p, func(ctx context.Context) (struct{}, error) { return struct{}{}, f(ctx) })
	return err
}

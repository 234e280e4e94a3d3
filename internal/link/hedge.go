package link

import (
	"context"
	"sync"
	"time"
)

const minHedgeDelay = 100 * time.Millisecond

// A hedge repeats a call into a client that may have picked a dead connection. That connection stays
// in use until the client's timeout, so the next call gets another.
type hedge struct {
	calls *sync.WaitGroup // runs the calls, which may outlive run
	limit int             // of calls
	delay time.Duration   // between two calls
}

// run returns the duration and result of the first call of f, or of a repetition that succeeds sooner.
func (h hedge) run(ctx context.Context, f func(first bool) error) (took time.Duration, err error) {
	type result struct {
		took time.Duration
		err  error
	}
	results := make(chan result, h.limit)
	for started := 1; ; started++ {
		first, start := started == 1, time.Now()
		h.calls.Go(func() {
			if err := f(first); first || err == nil {
				results <- result{time.Since(start), err}
			}
		})
		var again <-chan time.Time
		if started < h.limit {
			again = time.After(h.delay)
		}
		select {
		case r := <-results:
			return r.took, r.err
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-again:
		}
	}
}

package redlock

import (
	"context"
	"math/rand/v2"
	"time"
)

// minRoundTrip is the smallest unit for delays that scale with the round-trip time.
const minRoundTrip = 100 * time.Microsecond

// sleep waits for d, and reports whether all of it passed. It returns early when ctx is done, the
// manager closes, or wake is ready. wake may be nil.
func (q *quorum) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) (elapsed bool) {
	if d <= 0 { // timers that are already due crash the race detector in a synctest bubble (Go issue 78156)
		return true
	}
	closing := q.ctx.Done()
	if ctx.Value(despiteCloseKey{}) != nil {
		closing = nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-wake:
	case <-ctx.Done():
	case <-closing:
	}
	return false
}

type despiteCloseKey struct{}

// despiteClose returns a context whose waits go on when the manager closes, as those for releases must.
func despiteClose(ctx context.Context) context.Context {
	return context.WithValue(ctx, despiteCloseKey{}, true)
}

// jitter returns a random duration in [0, d].
func jitter(d time.Duration) time.Duration {
	return rand.N(d + 1) //nolint:gosec // jitter needs no secrecy
}

package redlock

import (
	"context"
	"time"
)

// napTime is the longest time for which a sleeper waits. Most rounds are decided sooner.
const napTime = 100 * time.Millisecond

// A sleeper is a cheap way to begin a wait. Its alarm stays set from one use to the next, so a call that
// gets prompt replies sets no timer and locks no channel that other calls share.
type sleeper struct {
	wake  chan struct{}   // capacity 1
	alarm context.Context // ends within napTime, or when the manager closes
	stop  context.CancelFunc
}

func (q *quorum) getSleeper() *sleeper {
	s, pooled := q.sleepers.Get().(*sleeper)
	if !pooled {
		s = &sleeper{wake: make(chan struct{}, 1)}
	}
	if !pooled || s.alarm.Err() != nil {
		s.alarm, s.stop = context.WithTimeout(q.ctx, napTime)
	}
	return s
}

// nap waits up to napTime for the condition, and reports whether it holds.
func (r *round) nap(ctx context.Context, until func(tally) bool) bool {
	s := r.quorum.getSleeper()
	r.signal(s.wake, until)
	select {
	case <-s.wake:
		r.quorum.sleepers.Put(s) // one that was not woken may still be, and must not be used again
		return true
	case <-s.alarm.Done():
	case <-ctx.Done():
	}
	s.stop()
	return false
}

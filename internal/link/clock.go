package link

import (
	"context"
	"runtime"
	"time"
)

// Tick is the interval of a transport's periodic work.
const Tick = 250 * time.Millisecond

// Silence is how long a reply has been due. It counts ticks rather than time, so that a pause of this
// process is not blamed on the server.
type Silence struct{ ticks int }

// Tick counts one [Tick], and reports whether the silence has certainly lasted for timeout.
func (s *Silence) Tick(timeout time.Duration) (overdue bool) {
	overdue = time.Duration(s.ticks)*Tick >= timeout
	s.ticks++
	return overdue
}

// Reset records that no reply is due, or that one has arrived.
func (s *Silence) Reset() { s.ticks = 0 }

// YieldToReplies lets the replies that have arrived be read. Call it before judging a reply late.
//
// The scheduler runs a goroutine that a timer has woken at once, and one that the network has woken after all
// the others that are ready. In a process that keeps its CPUs busy, a timer would otherwise always beat the reply.
func YieldToReplies() { runtime.Gosched() }

// Sleep returns after d, when ctx is done, or when wake is ready. wake may be nil.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	select {
	case <-ctx.Done():
	case <-wake:
	}
}

// TrySend sends on a channel unless that would block, and reports whether it did.
func TrySend(to chan<- struct{}) bool {
	select {
	case to <- struct{}{}:
		return true
	default:
		return false
	}
}

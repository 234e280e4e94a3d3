package wait

import (
	"context"
	"math"
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// maxFreeChecks is how often in a row a line looks at a free lock while the queue keeps moving.
const maxFreeChecks = 3

// progress is a line's watch over the queue. It outlasts the seats, so that a stall is noticed
// even if every caller gives up before its first periodic poll.
type progress struct {
	checkedAt  time.Time // or when the line last acquired
	freeChecks int       // in a row that found the lock free although a waiter is ahead
	rank       int       // at the last one
}

// nextCheck returns the earliest time for the next check.
func (p *progress) nextCheck() time.Time {
	if p.freeChecks > 0 {
		return p.checkedAt.Add(stallTime)
	}
	return p.checkedAt.Add(minPollInterval)
}

// nextPollLocked returns the time of a seat's next periodic poll. The seats of permits poll one at
// a time, so a new leader continues the rhythm of its line.
func (l *line) nextPollLocked(s *seat) time.Time {
	switch p := &l.progress; {
	case s.pollAt.IsZero():
		return s.pollAt
	case p.freeChecks > 0 && s.inQueue:
		return p.nextCheck()
	case l.permits > 0:
		return later(s.pollAt, p.nextCheck())
	case s.inQueue:
		return earlier(s.pollAt, p.nextCheck().Add(pollJitter))
	}
	return s.pollAt
}

// checkProgress resets the queue if it keeps a free lock unused. The live waiters rejoin with
// their tickets, so one reset removes all frozen ones.
func (w *waiter) checkProgress(ctx context.Context, v view, periodic bool) {
	s, l := w.seat, w.line
	last, due := l.beginCheck(periodic)
	if !due || s.retries { // a seat that retries takes a free lock by itself
		return
	}
	free := v.Free
	if l.permits > 0 {
		free = len(w.freePermits(ctx)) > 0
	}
	if !free {
		return
	}
	if stalled := last.freeChecks > 0 && v.rank() >= last.rank; stalled {
		l.enterQueue(ctx, s, (*node.Queue).Reset)
		w.awaitRejoins()
		l.checkAgain(1, math.MaxInt) // the offer that follows may be lost too
		return
	}
	if last.freeChecks < maxFreeChecks {
		l.checkAgain(last.freeChecks+1, v.rank())
	}
}

// checkAgain records a check that has found the lock free, so that the next follows after stallTime.
func (l *line) checkAgain(freeChecks, rank int) {
	l.room.mu.Lock()
	defer l.room.mu.Unlock()
	l.progress = progress{checkedAt: time.Now(), freeChecks: freeChecks, rank: rank}
}

// beginCheck reports whether a poll counts as a check, and returns the result of the previous one.
func (l *line) beginCheck(periodic bool) (last progress, due bool) {
	l.room.mu.Lock()
	defer l.room.mu.Unlock()
	last = l.progress
	now := time.Now()
	if last.checkedAt.IsZero() {
		l.progress.checkedAt = now
		return last, false
	}
	due = !now.Before(last.nextCheck()) || periodic && last.freeChecks == 0
	if due {
		l.progress = progress{checkedAt: now}
	}
	return last, due
}

func (l *line) resetProgress() {
	l.room.mu.Lock()
	defer l.room.mu.Unlock()
	l.progress = progress{checkedAt: time.Now()}
}

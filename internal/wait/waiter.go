package wait

import (
	"context"
	"time"
)

// minFirstAttempt keeps a short Request.Wait from failing on a free lock while the manager connects.
const minFirstAttempt = time.Second

// A waiter is one call of [Room.Wait].
type waiter struct {
	req   Request
	line  *line
	start time.Time

	// The room's mutex guards these.
	previous, next *waiter
	granted        *seat         // nil while it waits for one
	own            *seat         // the storage of a new seat, or nil
	outageErr      error         // set to end the wait
	signaled       bool          // something has changed since it last looked
	wake           chan struct{} // capacity 1; created when it first sleeps

	// Only the caller's goroutine uses these.
	seat      *seat     // granted, once it has noticed
	leads     bool      // it is the first of its line, which does the periodic work
	followed  bool      // another caller is behind it
	pausedTo  time.Time // see outsiders
	schedule  schedule
	timer     *time.Timer
	attempted bool
	acquired  bool
	waited    bool
}

// A step is what a waiter does next.
type step uint8

const (
	stepNone    step = iota
	stepLast         // make the last attempt that Request.Attempts allows
	stepAttempt      // an event suggests that the lock is free
	stepPoll         // join the queue or look at it
	stepRetry        // make an attempt because the backoff has passed
	stepCount        // count an attempt that was left out because it is not the caller's turn
)

// run is the waiter's loop.
func (w *waiter) run(ctx context.Context) Result {
	waiting, firstAttempt := ctx, ctx
	if w.req.Wait > 0 {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, w.req.Wait)
		defer cancel()
		firstAttempt, cancel = context.WithTimeout(ctx, max(w.req.Wait, minFirstAttempt))
		defer cancel()
	}
	for {
		stepCtx := waiting
		if !w.attempted {
			stepCtx = firstAttempt
		}
		if stepCtx.Err() != nil || w.line.room.ctx.Err() != nil {
			return w.stopped()
		}
		if err := w.look(); err != nil {
			return Result{Err: err}
		}
		next, delay := w.plan(waiting)
		switch {
		case next != stepNone && delay <= 0:
			if result, done := w.perform(stepCtx, next); done {
				return result
			}
		case waiting.Err() != nil:
			return w.stopped()
		default:
			w.sleep(waiting, delay)
		}
	}
}

// look takes note of what has happened to the waiter and its seat. It returns the error of an outage.
func (w *waiter) look() error {
	l := w.line
	l.room.mu.Lock()
	w.signaled = false
	w.seat = w.granted
	w.leads = l.waiters.first == w
	w.followed = w.next != nil
	w.pausedTo = l.outsiders.pauseEnd()
	if l.queueFailed {
		w.pausedTo = later(w.pausedTo, l.outsiders.seniorityEnd(w.start))
	}
	outageErr := w.outageErr
	var mail inbox
	if s := w.seat; s != nil {
		mail = s.inbox
		mail.crowded = l.crowdedLocked()
		s.inbox = inbox{}
		s.pollAt = l.nextPollLocked(s)
	}
	l.room.mu.Unlock()
	if w.seat != nil {
		w.seat.read(w, mail)
	}
	return outageErr
}

// plan returns the next step and how long to wait for it. Of the steps that are due, the first in
// the order of their declaration goes first.
func (w *waiter) plan(ctx context.Context) (next step, delay time.Duration) {
	now := time.Now()
	consider := func(s step, at time.Time) {
		if d := max(at.Sub(now), 0); next == stepNone || d < delay {
			next = s
			delay = d
		}
	}
	if w.schedule.spent() {
		consider(stepLast, w.schedule.end)
	}
	if s := w.seat; s != nil {
		earliest := later(s.notBefore, w.pauseEnd(ctx))
		// A seat that loses one race after another must get around to rejoining.
		rejoinsFirst := s.pollDue && s.pollKind == pollAfterLoss && s.cause != causeOffer
		if s.attemptDue && !rejoinsFirst {
			consider(stepAttempt, earliest)
		}
		if s.pollDue {
			consider(stepPoll, s.pollNotBefore)
		} else if w.leads && !s.pollAt.IsZero() {
			consider(stepPoll, s.pollAt)
		}
		if w.leads && s.retries {
			consider(stepRetry, later(earliest, w.schedule.nextRetry(w.followed)))
		}
	}
	if w.schedule.limited() && !w.schedule.spent() {
		consider(stepCount, w.schedule.end)
	}
	return next, delay
}

// pauseEnd returns until when the waiter leaves the lock to outsiders. The pause never uses
// more than half of the time until the caller's deadline.
func (w *waiter) pauseEnd(ctx context.Context) time.Time {
	if w.pausedTo.IsZero() {
		return w.pausedTo
	}
	if deadline, ok := ctx.Deadline(); ok {
		return earlier(w.pausedTo, w.start.Add(deadline.Sub(w.start)/2))
	}
	return w.pausedTo
}

func (w *waiter) perform(ctx context.Context, next step) (result Result, done bool) {
	switch next {
	case stepPoll:
		w.poll(ctx)
	case stepCount:
		w.schedule.skip()
	default:
		outcome := w.attempt(ctx, next)
		if outcome.Verdict == Acquired {
			return Result{Acquired: true}, true
		}
		if outcome.Verdict == Failed || next == stepLast && outcome.Verdict != Interrupted {
			return Result{Err: outcome.Err}, true
		}
	}
	return Result{}, false
}

// sleep waits for a signal, or for d if that is positive.
func (w *waiter) sleep(ctx context.Context, d time.Duration) {
	room := w.line.room
	w.waited = true
	room.mu.Lock()
	if w.wake == nil {
		w.wake = make(chan struct{}, 1)
	}
	signaled := w.signaled
	room.mu.Unlock()
	if signaled {
		return
	}
	var due <-chan time.Time
	if d > 0 {
		if w.timer == nil {
			w.timer = time.NewTimer(d)
		} else {
			w.timer.Reset(d)
		}
		due = w.timer.C
	}
	select {
	case <-due:
	case <-w.wake:
	case <-ctx.Done():
	case <-room.ctx.Done():
	}
}

func (w *waiter) signalLocked() {
	w.signaled = true
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *waiter) stopped() Result {
	l := w.line
	l.room.mu.Lock()
	defer l.room.mu.Unlock()
	return Result{Stopped: true, Err: l.lastErr, Answered: l.answered}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

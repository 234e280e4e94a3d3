// Package wait decides when a caller tries to acquire a lock. It rests on one rule: only the first waiter tries.
//
// Three parts work together, and none of them knows the others:
//
//   - The line (line.go) has the callers of this process, in order. It gives the first of them a seat, or
//     the first few if the resource admits several holders.
//   - The queue (package queue) has the seated callers of all processes, in order, on the nodes.
//   - The [Resource] makes one attempt.
//
// This file has the loop that connects them:
//
//	wait for a seat
//	if no waiters are known: try, and return if it succeeds
//	join the queue
//	loop:
//	    if first or invited: try; on success return; otherwise listen for releases
//	    sleep until woken, invited, or it is time to retry or to renew the entry
//
// A waiter that has acquired leaves the queue, which wakes the next (turn.go). If it has seen
// more free permits than it needs, it invites one waiter to each.
//
// All of this is advisory. Only the resource grants a lock, so a mistake here costs order or time,
// and never safety.
package wait

import (
	"context"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/queue"
)

const (
	// minFirstAttempt keeps a short Request.Wait from failing on a free lock while the manager connects.
	minFirstAttempt = time.Second

	// listenDelay is how long the first waiter puts off listening, for each permit. That takes a subscription
	// for each, and is needed only for the holders of earlier versions: the others wake it through the queue.
	listenDelay = 5 * time.Millisecond
)

// A waiter is one call of [Room.Wait]. Only the caller's goroutine uses it.
type waiter struct {
	req      Request
	room     *Room
	gate     *turnstile
	caller   caller
	schedule schedule

	limit context.Context // ends with the caller's context or Request.Wait
	first context.Context // likewise, but not within minFirstAttempt; for the first attempt
	ctx   context.Context // for the loop: first until the resource is known to be busy, and then limit

	entry     *queue.Entry // nil until it needs one
	joinAt    time.Time    // see barge
	listenAt  time.Time    // see listen
	attempted bool
	waited    bool
	outcome   Outcome // of the last attempt
}

// Reusing waiters and turnstiles gains uncontended calls a twentieth of their throughput.
var waiters = sync.Pool{New: func() any { return new(waiter) }}

// Wait makes attempts, when it is the caller's turn, until one succeeds or the wait ends.
func (r *Room) Wait(ctx context.Context, req Request) Result {
	w := waiters.Get().(*waiter)
	*w = waiter{req: req, room: r, limit: ctx, first: ctx}
	if req.Wait > 0 {
		var cancel context.CancelFunc
		w.limit, cancel = context.WithTimeout(ctx, req.Wait)
		defer cancel()
		w.first, cancel = context.WithTimeout(ctx, max(req.Wait, minFirstAttempt))
		defer cancel()
	}
	w.ctx = w.first
	w.enter()
	defer w.exit()
	result := w.run()
	result.Waited = w.waited
	return result
}

func (w *waiter) run() Result {
	for w.ctx.Err() == nil && w.room.ctx.Err() == nil {
		at := w.gate.line.position(&w.caller)
		if at.inherited != nil {
			w.entry = at.inherited
			w.schedule.retryWithin(0)
		}
		switch {
		case at.outageErr != nil && w.req.Wait == 0:
			return Result{Err: at.outageErr}
		case w.schedule.over(): // the last attempt is made even if it is not the caller's turn
			w.try(Attempt{Last: true})
			if w.outcome.Verdict != Interrupted {
				return Result{Acquired: w.outcome.Verdict == Acquired, Err: w.outcome.Err}
			}
		case w.mayBarge(at):
			w.barge()
		case !at.seated:
			w.ctx = w.limit
			w.sleep(never)
		case at.inOutage:
			w.awaitNodes(at)
		default:
			w.awaitTurn(at)
		}
		if w.outcome.Verdict == Acquired || w.outcome.Verdict == Failed {
			return Result{Acquired: w.outcome.Verdict == Acquired, Err: w.outcome.Err}
		}
	}
	answered, err := w.gate.line.lastAnswer()
	return Result{Stopped: true, Err: err, Answered: answered}
}

// mayBarge reports whether the caller may try without the queue, as a new caller of a [sync.Mutex] may.
// The callers for a lock take turns even at that, because only one of them can succeed.
func (w *waiter) mayBarge(at position) bool {
	isNew := !w.attempted && w.entry == nil
	return isNew && (at.seated || !w.req.exclusive()) && !w.gate.contended()
}

// barge makes the first attempt. Behind a holder in this process, it first waits briefly for the release,
// so that short holds pass from one caller to the next without the queue.
func (w *waiter) barge() {
	if w.req.Resource.HeldHere() {
		if w.joinAt.IsZero() {
			w.joinAt = time.Now().Add(min(shortHold, w.caller.timeLeft()/2))
		}
		if time.Now().Before(w.joinAt) {
			w.sleep(w.joinAt)
			return
		}
	}
	if !w.yield() {
		w.try(Attempt{})
	}
}

// awaitTurn is one step of a waiter in the queue: it tries if it is first or invited, and otherwise sleeps.
func (w *waiter) awaitTurn(at position) {
	if w.entry == nil {
		w.entry = w.gate.newEntry(w.attempted && !w.req.Resource.HeldHere())
	}
	status, renewAt := w.entry.Sync()
	if status.Behind {
		w.gate.line.noteAnswer()
	}
	if status.Behind || status.NoQueue && !at.head {
		w.ctx = w.limit
	}
	// Without a queue everybody is first, and it is enough that one caller of this process tries.
	first := status.First && (at.head || !status.NoQueue)
	if status.Woken || at.releasedHere && !w.gate.contended() {
		w.schedule.retryWithin(0)
	}
	retryAt := never
	if first {
		retryAt = w.schedule.nextRetry(at.followed)
	}
	if status.Invitation == "" && time.Now().Before(retryAt) {
		w.sleep(earlier(retryAt, renewAt))
		return
	}
	if w.yield() {
		return
	}
	attempt := Attempt{First: first, Invitation: status.Invitation, Released: status.Released}
	if !status.NoQueue {
		attempt.Leave = w.leave
	}
	w.try(attempt)
	if first && w.outcome.Verdict == Taken {
		w.listen(status)
	}
}

// listen makes sure that a first waiter whose attempt has failed notices the next release.
func (w *waiter) listen(status queue.Status) {
	if w.listenAt.IsZero() {
		w.listenAt = time.Now().Add(min(time.Duration(w.req.Queue.Permits)*listenDelay, queue.RenewInterval))
	}
	if delay := time.Until(w.listenAt); delay > 0 && !status.NoQueue {
		w.schedule.retryWithin(delay)
	} else {
		w.gate.listen(w.entry, w.req.Resource)
	}
	if !status.NoQueue { // a long backoff must not hold up the queue
		w.schedule.retryWithin(queue.RenewInterval)
	}
}

// awaitNodes is one step of a waiter whose attempts reach no quorum. It leaves the queue, where it would
// only waste its turn, and keeps its ticket. One caller of this process retries.
func (w *waiter) awaitNodes(at position) {
	if w.entry != nil && w.entry.Joined() {
		w.leave()
	}
	retryAt := never
	if at.head {
		retryAt = w.schedule.nextRetry(at.followed)
	}
	if time.Now().Before(retryAt) {
		w.ctx = w.limit
		w.sleep(retryAt)
		return
	}
	w.try(Attempt{First: true})
}

func (w *waiter) leave(invitations ...string) { w.gate.send(w.entry.Leave(invitations...)) }

// yield lets the next caller go first if this one has no time left for an attempt, and reports whether it
// has. Under overload, the turn would otherwise always go to the caller that is about to give up.
func (w *waiter) yield() bool {
	if !w.gate.line.yield(&w.caller, w.entry) {
		return false
	}
	w.entry = nil
	return true
}

// try makes an attempt, and shares its outcome with the line.
func (w *waiter) try(a Attempt) {
	a.ReadTTL = w.attempted
	a.Turn = w.room.newTurn(w.req.Queue, w.entry)
	ctx := w.limit
	if !w.attempted {
		ctx = w.first
	}
	start := time.Now()
	w.outcome = w.req.Resource.Try(ctx, a)
	w.attempted = true
	w.ctx = w.limit
	w.gate.line.record(w.outcome, start)
	if (w.outcome.Verdict == Taken || w.outcome.Verdict == NoQuorum) && !w.schedule.over() {
		w.waited = true
		w.schedule.fail(w.outcome)
	}
}

// sleep waits for news from the line or the queue, or until the given time.
func (w *waiter) sleep(until time.Time) {
	w.waited = true
	var changed <-chan struct{}
	if w.entry != nil {
		changed = w.entry.Changed()
	}
	var due <-chan time.Time
	if until = earlier(until, w.schedule.nextCount()); until != never {
		d := time.Until(until)
		if d <= 0 {
			return
		}
		timer := time.NewTimer(d)
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-due:
	case <-changed:
	case <-w.gate.line.signals(&w.caller):
	case <-w.ctx.Done():
	case <-w.room.ctx.Done():
	}
}

func (w *waiter) enter() {
	start := time.Now()
	w.schedule = newSchedule(&w.room.cfg, &w.req, start)
	w.caller.start = start
	w.caller.deadline, _ = w.limit.Deadline()
	w.gate = w.room.open(w.req.Queue)
	w.gate.line.enter(&w.caller)
}

// exit leaves the queue and the line. A caller that gives up passes its entry to the next, because a
// line of impatient callers would otherwise start over at the back again and again.
func (w *waiter) exit() {
	if w.outcome.Verdict == Acquired && w.entry != nil {
		w.gate.acquired(w.entry, w.req.exclusive())
		w.entry = nil
	}
	if unwanted := w.gate.line.exit(&w.caller, w.entry); unwanted != nil && unwanted.Joined() {
		w.gate.send(unwanted.Leave())
	}
	w.room.close(w.gate)
	*w = waiter{}
	waiters.Put(w)
}

// never is later than any time at which something is due.
var never = time.Unix(1<<40, 0)

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

package wait

import (
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// lineLinger is how long a contended line usually outlives its callers. A caller that returns meanwhile
// finds its subscription in place, and knows that it must go to the back of the queue.
const lineLinger = time.Second

// returnTime is how long a process that has left the queue may take to rejoin it, if it loops.
const returnTime = 50 * time.Millisecond

type lineID struct {
	key     string
	permits int
}

// A line is the FIFO queue of this process's callers for one resource, and what they know about
// the resource. The room's mutex guards it.
type line struct {
	lineID
	room *Room

	waiters  waiterList // the seated ones come first
	unseated *waiter    // the first without a seat
	seats    int
	removal  *time.Timer

	queue          *node.Queue      // created on demand, and then constant
	turns          map[string]*Turn // of seats and holders, by ID
	turnsCreated   uint64
	othersQueued   bool      // the queue held other processes when it last replied
	othersQueuedAt time.Time // when it last did
	queueFailed    bool      // a seat could not join it
	progress       progress

	mailbox     mailbox
	releases    releaseListener
	outsiders   outsiders
	permitUse   permitUse
	fastestNode int // in the last survey

	outage   outage
	lastErr  error // of the last attempt, unless that succeeded
	answered bool  // a majority has replied since callers began to wait
}

func (r *Room) lineLocked(id lineID) *line {
	l := r.lines[id]
	if l == nil {
		l = r.linePool.Get().(*line)
		l.lineID = id
		l.room = r
		l.permitUse = newPermitUse(id.permits)
		r.lines[id] = l
	}
	return l
}

// enter adds a caller to its line.
func (r *Room) enter(req Request) *waiter {
	w := r.waiterPool.Get().(*waiter)
	w.req = req
	w.start = time.Now()
	w.schedule = newSchedule(&r.cfg, &w.req, w.start)
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.lineLocked(lineID{req.Key, req.Permits})
	w.line = l
	l.waiters.append(w)
	if first := l.waiters.first; first.next == w && first.req.Backoff != nil { // see schedule.nextRetry
		first.signalLocked()
	}
	switch {
	case l.seats < max(l.permits, 1):
		l.seats++
		w.granted = w.newSeatLocked()
	case l.unseated == nil:
		l.unseated = w
	}
	return w
}

// newSeatLocked returns a seat that no other waiter has had. Most waiters of a long line need none yet.
func (w *waiter) newSeatLocked() *seat {
	if w.own == nil {
		w.own = new(seat)
	}
	w.own.waiter = w
	return w.own
}

// exit removes a caller from its line.
func (w *waiter) exit() {
	if w.timer != nil {
		w.timer.Stop()
	}
	room := w.line.room
	if abandoned := w.line.remove(w); abandoned != nil {
		abandoned.leaveQueue()
	}
	// A seat that has acquired is not inherited, and one without a turn has had no events or timers.
	if unshared := w.acquired && w.seat != nil && w.seat == w.own && w.own.turn == nil; unshared {
		*w.own = seat{}
		*w = waiter{own: w.own, wake: w.wake, timer: w.timer}
		room.waiterPool.Put(w)
	}
}

// remove passes the seat of w to the next caller. It returns a turn that must leave the queue, or nil.
func (l *line) remove(w *waiter) (abandoned *Turn) {
	l.room.mu.Lock()
	defer l.room.mu.Unlock()
	if l.unseated == w {
		l.unseated = w.next
	}
	led := l.waiters.first == w
	l.waiters.remove(w)
	if w.waited {
		l.room.waits++
	}
	if s := w.granted; s != nil {
		abandoned = l.vacateLocked(s, w.acquired && s == w.seat)
	}
	switch first := l.waiters.first; {
	case first == nil:
		l.outage = outage{}
		l.lastErr = nil
		l.answered = false
		l.removeIfIdleLocked()
	case led:
		first.signalLocked()
	}
	return abandoned
}

// vacateLocked gives a seat to the next caller. A caller that gives up passes on its ticket too.
// Otherwise a line of impatient callers would start over at the back again and again.
func (l *line) vacateLocked(s *seat, acquired bool) (abandoned *Turn) {
	next := l.unseated
	if acquired || next == nil {
		l.listenLocked(s, false)
		s.offers.stop()
		s.nudges.stop()
		s.resets.stop()
		if !acquired && s.turn != nil {
			delete(l.turns, s.turn.id)
			abandoned = s.turn
		}
	}
	if next == nil {
		l.seats--
		return abandoned
	}
	if acquired {
		s = next.newSeatLocked()
		s.behindHolder = true
	}
	l.unseated = next.next
	s.waiter = next
	next.granted = s
	next.signalLocked()
	return nil
}

// forEachSeatLocked calls f for the seats in order, until it returns false.
func (l *line) forEachSeatLocked(f func(*seat) bool) {
	for w := l.waiters.first; w != l.unseated && f(w.granted); w = w.next {
	}
}

// contendedLocked reports whether other processes are known to want the resource.
func (l *line) contendedLocked() bool { return l.crowdedLocked() || l.outsiders.seen() }

// crowdedLocked reports whether other processes may be in the queue, so that a caller must join it too.
func (l *line) crowdedLocked() bool {
	returning := !l.othersQueuedAt.IsZero() && time.Since(l.othersQueuedAt) < returnTime
	return l.othersQueued || returning || l.outsiders.mayBeQueued()
}

func (l *line) noteOthersLocked(queued bool) {
	l.othersQueued = queued
	if queued {
		l.othersQueuedAt = time.Now()
	}
}

func (l *line) idleLocked() bool { return l.waiters.first == nil && len(l.turns) == 0 }

// removeIfIdleLocked removes an unused line, at once or after a delay. The caller must not use it afterwards.
func (l *line) removeIfIdleLocked() {
	switch {
	case !l.idleLocked():
	case !l.mailbox.open && !l.contendedLocked():
		l.removeLocked()
		// Only turns, timers and subscriptions can still refer to a line without waiters.
		if unshared := l.queue == nil && l.removal == nil && l.releases.released == nil; unshared {
			room := l.room
			*l = line{}
			room.linePool.Put(l)
		}
	case l.removal == nil:
		l.removal = time.AfterFunc(l.lingerLocked(), l.expire)
	default:
		l.removal.Reset(l.lingerLocked())
	}
}

// lingerLocked returns how long an idle line is kept. A manager that has waited only once may exist
// for one request, and thousands of those must not keep a subscription each.
func (l *line) lingerLocked() time.Duration {
	if l.mailbox.open && l.room.waits <= 1 {
		return returnTime
	}
	return lineLinger
}

func (l *line) expire() {
	l.room.mu.Lock()
	defer l.room.mu.Unlock()
	if l.idleLocked() {
		l.removeLocked()
	}
}

func (l *line) removeLocked() {
	if l.room.lines[l.lineID] == l {
		delete(l.room.lines, l.lineID)
		l.closeMailboxLocked()
	}
}

// A waiterList is a doubly linked list that allocates nothing.
type waiterList struct{ first, last *waiter }

func (list *waiterList) append(w *waiter) {
	w.previous = list.last
	if list.last == nil {
		list.first = w
	} else {
		list.last.next = w
	}
	list.last = w
}

func (list *waiterList) remove(w *waiter) {
	if w.previous == nil {
		list.first = w.next
	} else {
		w.previous.next = w.next
	}
	if w.next == nil {
		list.last = w.previous
	} else {
		w.next.previous = w.previous
	}
	w.previous = nil
	w.next = nil
}

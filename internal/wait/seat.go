package wait

import (
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// localPatience is how long a seat waits for a holder in this process before it joins the queue.
// Short holds thus pass between local callers without any request besides acquire and release.
const localPatience = 20 * time.Millisecond

// A seat is the right of one waiter to contact the nodes, and its place in their queue. Between its
// steps it is in one of these states:
//
//	state                                     inQueue  retries  listens  its next attempt follows
//	behind a holder in this process           no       no       no       that holder's release
//	queued behind a waiter that has the turn  yes      no       no       an offer
//	queued, and the holder is an outsider     yes      no       yes      an offer, which its poll on release may cause
//	first, and the holder is an outsider      yes      yes      yes      a release or the backoff
//	without a queue                           no       yes      yes      a release or the backoff
//	in an outage                              no       yes      either   the backoff
type seat struct {
	// The room's mutex guards these.
	waiter    *waiter
	turn      *Turn // nil until the resource is known to be contended
	inbox     inbox
	offers    event
	nudges    event
	resets    event
	listens   bool // to the release channel
	available bool // for a released permit: it would try it, and has none assigned

	// Only the waiter's goroutine uses these.
	behindHolder bool // the previous waiter has acquired
	started      bool

	attemptDue bool
	cause      cause     // of the attempt that is due, or else of the last one
	permit     int       // to try first
	reserved   []int     // permits to leave to the waiters that they are offered to
	notBefore  time.Time // for any attempt
	retries    bool      // nothing will announce its turn, so it also retries after each backoff

	ticket  int64
	tried   []int // the permits that it has tried since its last poll
	inQueue bool  // a majority has confirmed the ticket
	first   bool  // in the queue, apart from a waiter that has the turn

	pollDue       bool
	pollKind      pollKind  // of the poll that is due
	pollNotBefore time.Time // likewise
	pollAt        time.Time // of the next periodic poll; zero for none
}

// A cause is why an attempt is made.
type cause uint8

const (
	causeArrival      cause = iota // the caller has not tried yet
	causeOffer                     // the nodes have offered the lock
	causeRelease                   // it has been released
	causeLocalRelease              // by this process
	causeDoubt                     // a release may have been missed
)

// An inbox collects the events for a seat until its waiter looks.
type inbox struct {
	offered      bool
	released     bool
	releasedHere bool
	permit       int           // with the three above
	delay        time.Duration // with released; see outsiders.stagger
	missed       bool          // a release may have been missed
	poll         bool
	reset        bool

	crowded bool // set by the reader: other processes may be in the queue
}

func (in *inbox) hasPermit() bool { return in.offered || in.released || in.releasedHere }

// read turns events into steps.
func (s *seat) read(w *waiter, in inbox) {
	// A seat that was first may since have been passed by a waiter that lost its turn and returned.
	if s.inQueue && (!s.first || in.crowded) {
		in.releasedHere = false
	}
	startsOver := !s.inQueue && (in.releasedHere || !s.started)
	switch {
	case in.offered:
		s.attemptNext(causeOffer, in.permit)
	case startsOver && in.crowded && w.line.room.hasQueues(): // to the back
		s.pollNext(pollJoin)
	case in.releasedHere:
		s.attemptNext(causeLocalRelease, in.permit)
	case in.released:
		s.readRelease(in)
	case in.missed && s.retries && !s.attemptDue:
		reserved := s.reserved // the offers to other waiters still stand
		s.attemptNext(causeDoubt, node.NoPermit)
		s.reserved = reserved
	case !s.started && s.behindHolder && w.heldHere():
		s.pollAt = time.Now().Add(localPatience)
	case !s.started:
		s.attemptNext(causeArrival, node.NoPermit)
	}
	s.started = true
	switch {
	case in.reset:
		s.pollNext(pollAfterReset)
	case in.poll && !s.pollDue:
		s.pollNext(pollJoin)
	}
}

func (s *seat) readRelease(in inbox) {
	if !s.retries {
		s.pollNext(pollOnRelease)
		return
	}
	s.attemptNext(causeRelease, in.permit)
	if !s.inQueue {
		s.notBefore = time.Now().Add(in.delay)
	}
}

func (s *seat) attemptNext(c cause, permit int) {
	s.attemptDue = true
	s.cause = c
	s.permit = permit
	s.reserved = nil
}

func (s *seat) pollNext(kind pollKind) {
	s.pollDue = true
	s.pollKind = kind
}

func (w *waiter) heldHere() bool { return w.line.permits == 0 && w.req.Acquirer.HeldHere() }

package gocronredlock

import (
	"errors"
	"sync"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

const (
	unknownWindow time.Duration = -1

	// A job is out of phase with its owner once this many triggers in a row were followed by a distant
	// run. One is not enough: it may come from RunNow or WithStartImmediately.
	maxDistant = 2
)

// A trigger is one request by gocron to run a job.
type trigger struct {
	instance string
	job      *history // tells namesakes apart
	at       time.Time
	window   time.Duration // half the job's period, or unknownWindow
	shared   bool          // the mark stands for several jobs
	urgent   bool          // a wait would block this instance's own jobs
	distant  int           // triggers in a row before this one that were followed by a distant run

	// These record the progress of the trigger.
	looked    bool
	firstSeen string        // the mark's token at the first look
	ttl       time.Duration // the owner's, as far as it has been observed
	since     time.Time     // the start of its patience
	polledAt  time.Time     // the start of the last poll that succeeded and was followed by a wait
	queued    bool          // it has waited for a leader that was shutting down
	unmatched bool          // the owner neither started a run nor left
}

// reach returns how long after t a run on the owner can still be the run of t.
func (t *trigger) reach() time.Duration {
	reach := t.ttl + firstPoll // outlasts the lock of an owner that has crashed
	if t.window != unknownWindow {
		return min(reach, t.window)
	}
	return reach
}

// patience returns how long t waits for an owner that is not shutting down.
func (t *trigger) patience() time.Duration {
	switch {
	case t.queued:
		return t.ttl + firstPoll
	case t.urgent, t.distant >= maxDistant:
		return 0
	}
	return t.reach()
}

// stale reports whether t has waited so long since its last poll that a mark may have come and gone. As for a
// lock, the clock that shows more counts, because the monotonic one stops while the machine sleeps.
func (t *trigger) stale() bool {
	waited := max(time.Since(t.polledAt), time.Since(t.polledAt.Round(0)))
	return !t.polledAt.IsZero() && waited > max(t.ttl, pollInterval)
}

// mayRetry reports whether t outlives err. A trigger that has waited does, until it is stale.
func (t *trigger) mayRetry(err error) bool {
	return !errors.Is(err, redlock.ErrTaken) && !t.polledAt.IsZero() && !t.stale()
}

// pollDelay returns the time between two polls.
func (t *trigger) pollDelay() time.Duration { return min(pollInterval, t.ttl/4) }

// coveredBy reports whether a mark stands for another instance's run of this trigger.
func (t *trigger) coveredBy(mark redlock.State) bool {
	s, ok := parseStamp(mark.Token)
	switch {
	case !ok: // there is no stamp if the nodes disagree on the mark, which may still stand for this run
		return true
	case s.instance == t.instance:
		return false
	case t.looked && mark.Token != t.firstSeen:
		return true
	}
	window := s.window
	if window == unknownWindow && !t.shared {
		window = t.window
	}
	age := s.lifetime - mark.Remaining
	return window == unknownWindow || age < window
}

// A history is what an instance has learned from the triggers of one job. [gocron.Job.NextRuns] cannot replace it:
// a Locker has no access to the Job, and Scheduler.Jobs blocks while StopJobs waits for the trigger.
type history struct {
	mu        sync.Mutex // guards the fields below
	last      time.Time
	current   *trigger
	waited    time.Duration    // by the last trigger
	intervals [2]time.Duration // the latest first
	distant   int              // for the next trigger
}

// begin records a trigger.
func (h *history) begin(instance string) *trigger {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := &trigger{instance: instance, job: h, at: time.Now(), window: unknownWindow, distant: h.distant}
	t.since = t.at
	h.current = t
	h.distant = 0
	interval := t.at.Sub(h.last)
	hidTriggers := h.waited > interval/3*2 // gocron drops those that are due during a wait
	if !h.last.IsZero() && !hidTriggers {
		h.intervals = [2]time.Duration{interval, h.intervals[0]}
	}
	h.last = t.at
	// A single interval may be short because of RunNow or WithStartImmediately.
	if h.intervals[1] > 0 {
		t.window = max(h.intervals[0], h.intervals[1]) / 2
	}
	return t
}

// end records that t has been admitted or skipped.
func (h *history) end(t *trigger) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waited = time.Since(t.at)
}

// latest returns the latest trigger, or nil.
func (h *history) latest() *trigger {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current
}

// sawDistantRun records that the owner's first run after t was out of its reach.
func (h *history) sawDistantRun(t *trigger) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == t {
		h.distant = t.distant + 1
	}
}

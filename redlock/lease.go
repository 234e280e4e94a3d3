package redlock

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/timers"
	"github.com/redlock-go/redlock/internal/vote"
)

// A lease is a lock's validity and the state of its renewal. It does no I/O.
type lease struct {
	// These are constant once the lock is held.
	ttl        time.Duration
	acquiredAt time.Time // the start of the winning attempt
	maxHold    time.Duration

	slot timers.Slot // in the scheduler

	autoRenew bool // constant
	released  bool // a majority has confirmed it; belongs to the releasing activity
	foundLost bool // the release has shown that it had been lost; belongs to the releasing activity
	outwaited bool // the last renewal has waited in vain for the deciding nodes; belongs to the extending activity

	// mu guards the remaining fields.
	activities       activity // those in progress
	incompleteRounds uint8    // renewals since all nodes last had the key
	mu               sync.Mutex
	rounds, lastWon  uint32        // of confirmation; the acquire is round 0
	until            time.Time     // zero if the lock does not expire
	cause            error         // why the lock has ended, or nil
	renewal          *vote.Round   // the renewal in flight, or nil
	activityEnded    chan struct{} // created for the first waiter
	extras           *extras       // created on demand
}

// The extras of a lease are its listeners and its last failure. Many locks have neither, and are smaller without them.
type extras struct {
	done       chan struct{}
	contexts   map[*lockContext]struct{}
	renewalErr error // why the last renewal has failed; nil once the lease has been extended
}

// notify announces the end of the lease. That happens under its mutex, so that nobody can learn of the end before
// the contexts and the channel.
func (e *extras) notify(cause error) {
	for c := range e.contexts {
		c.cancel(cause)
	}
	close(e.done) // last, because its receivers do not need the mutex
}

func (ls *lease) deadline() time.Time {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.until
}

// remaining returns the remaining validity, and the cause if the lease has been ended.
func (ls *lease) remaining() (time.Duration, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch {
	case ls.cause != nil:
		return 0, ls.cause
	case ls.until.IsZero():
		return math.MaxInt64, nil
	}
	return remaining(time.Now(), ls.until), nil
}

// extend moves the end of the validity to until. It neither shortens a lease nor revives one.
func (ls *lease) extend(until time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := time.Now()
	valid := ls.cause == nil && before(now, ls.until)
	if valid && outlasts(now, until, ls.until) {
		ls.until = until
	}
	if valid && ls.extras != nil {
		ls.extras.renewalErr = nil
	}
}

// noteRenewalErr records why a renewal has failed, unless the lease has ended.
func (ls *lease) noteRenewalErr(err error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.cause == nil {
		ls.extrasLocked().renewalErr = err
	}
}

// expiryCause returns the error of the last renewal if the lease has expired after it, and otherwise nil.
func (ls *lease) expiryCause() error {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.extras == nil || !errors.Is(ls.cause, ErrExpired) {
		return nil
	}
	return ls.extras.renewalErr
}

// nextRound returns the number for a new round of confirmation. It stops at math.MaxUint32-1, because
// a node.Record adds 1 to it. Every loss of a key then counts as recent, so the lock is no longer repaired after one.
func (ls *lease) nextRound() uint32 {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.rounds = min(ls.rounds+1, math.MaxUint32-1)
	return ls.rounds
}

func (ls *lease) noteWon(round uint32) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.lastWon = max(ls.lastWon, round)
}

func (ls *lease) lastWonRound() uint32 {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.lastWon
}

// end ends the lease, and reports whether it had not ended before. It returns the contexts that it has canceled,
// which still use their parents.
func (ls *lease) end(cause error) (canceled map[*lockContext]struct{}, ended bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.cause != nil {
		return nil, false
	}
	ls.cause = cause
	if ls.extras != nil {
		ls.extras.notify(cause)
		canceled = ls.extras.contexts
		ls.extras.contexts = nil
	}
	return canceled, true
}

func (ls *lease) extrasLocked() *extras {
	if ls.extras == nil {
		ls.extras = &extras{done: make(chan struct{}), contexts: make(map[*lockContext]struct{})}
		if ls.cause != nil {
			ls.extras.notify(ls.cause)
		}
	}
	return ls.extras
}

// done returns a channel that is closed when the lease ends.
func (ls *lease) done() <-chan struct{} {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.extrasLocked().done
}

// addContext cancels c when the lease ends. It reports false if the lease has ended already.
func (ls *lease) addContext(c *lockContext) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.cause != nil {
		return false
	}
	ls.extrasLocked().contexts[c] = struct{}{}
	return true
}

func (ls *lease) removeContext(c *lockContext) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	delete(ls.extrasLocked().contexts, c)
}

// An activity is work of which a lease allows one instance at a time.
type activity uint8

const (
	extending activity = 1 << iota // Extend, ExtendBy or a renewal
	releasing
)

// tryBegin starts an activity and returns nil. If it is already in progress, tryBegin returns a
// channel to wait on before trying again. Unlike a mutex, that can be combined with a context.
func (ls *lease) tryBegin(a activity) (busy <-chan struct{}) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.activities&a == 0 {
		ls.activities |= a
		return nil
	}
	if ls.activityEnded == nil {
		ls.activityEnded = make(chan struct{})
	}
	return ls.activityEnded
}

func (ls *lease) inProgress(a activity) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.activities&a != 0
}

// hasWaiter reports whether tryBegin has told someone to wait since an activity last ended.
func (ls *lease) hasWaiter() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.activityEnded != nil
}

// finish ends an activity that tryBegin has started.
func (ls *lease) finish(a activity) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.activities &^= a
	if ls.activityEnded != nil {
		close(ls.activityEnded)
		ls.activityEnded = nil
	}
}

func (ls *lease) setRenewal(r *vote.Round) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.renewal = r
}

func (ls *lease) renewalInFlight() *vote.Round {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.renewal
}

const (
	minRepairDelay      = 20 * time.Millisecond // lets the losers of a contended acquire release their keys
	maxIncompleteRounds = 12                    // takes the delay beyond any renewal interval
)

// repairDelay returns how soon to renew a lock that some node lacks. It doubles with each
// renewal that leaves the lock incomplete.
func (ls *lease) repairDelay() time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return minRepairDelay << ls.incompleteRounds
}

func (ls *lease) doubleRepairDelay() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.incompleteRounds = min(ls.incompleteRounds+1, maxIncompleteRounds)
}

func (ls *lease) resetRepairDelay() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.incompleteRounds = 0
}

// validUntil returns the end of the validity that a TTL gives l, counted from start.
func (m *Manager) validUntil(l *Lock, start time.Time, ttl time.Duration) time.Time {
	return start.Add(min(m.cfg.validity(ttl), l.lease.maxHold-l.lease.age(start)))
}

// age returns how long the lock has been held at time t.
func (ls *lease) age(t time.Time) time.Duration { return passed(ls.acquiredAt, t) }

// atMaxHold reports whether the validity of l has reached the limit set by WithMaxHold.
func (m *Manager) atMaxHold(l *Lock) bool {
	return !l.record.NoExpiry && l.lease.age(l.Until()) >= l.lease.maxHold
}

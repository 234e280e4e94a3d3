package redlock

import (
	"cmp"
	"context"
	"time"
)

// confirmEvery is how often a lock is confirmed at the least, also where it has been
// extended far ahead.
const confirmEvery = time.Minute

// lookIn has the lock looked at after d, or at its end if that is earlier.
func (l *Lock) lookIn(d time.Duration) { l.m.schedule.set(l, min(d, l.Remaining())) }

// look is called when the lock is due.
func (l *Lock) look() {
	if l.Err() != nil || !l.m.enter() { // Err ends a lock whose time is over
		return
	}
	defer l.m.leave()
	switch asked := l.renewal.Load(); {
	case !l.renewed: // it is not over, as a clock was set back
		l.lookIn(l.next())
	case asked != nil:
		asked.timeOut(l.m.nodeTimeout(l.ttl)) // which decides it
	case l.take(&l.extending) != nil: // its holder is about to extend it
		l.renewSoon()
	default:
		l.renew()
	}
}

// renew asks the nodes to keep the lock; look has taken extending for it. No goroutine
// waits for the votes: whoever casts the one that decides goes on.
func (l *Lock) renew() {
	start, r := time.Now(), extendRequest(l.entry, l.ttl)
	if l.noExpiry {
		r = extendRequest(l.entry, noExpiry) // which a node that got its key back, with a TTL, may need
	}
	r.Unhurried = true
	b := l.m.ask(r)
	l.renewal.Store(b)
	l.lookIn(l.m.nodeTimeout(l.ttl))
	b.when(decided, func() {
		l.renewal.Store(nil)
		err := l.extended(context.Background(), "renew", b, start, l.ttl)
		l.done(&l.extending)
		if l.Err() != nil {
			return
		}
		l.tellLater(l.m.events.Renewed, start, err)
		if err != nil {
			l.renewSoon()
		}
	})
}

// renewSoon comes after a renewal that failed. There is time for more than ten of them.
func (l *Lock) renewSoon() { l.lookIn(min(l.m.renewInterval(l.ttl)/8, 500*time.Millisecond)) }

// next is when a lock that was just confirmed is to be renewed: when its validity less
// the interval is left, however it was extended. That is up to a tenth of the interval
// earlier, so that locks do not renew in step, and never later; and once a minute all the
// same.
func (l *Lock) next() time.Duration {
	if !l.renewed {
		return maxTTL // never: lookIn has it looked at when it ends
	}
	interval := l.m.renewInterval(l.ttl)
	next := interval - jitter(interval/10)
	if !l.noExpiry && !l.atLimit() { // else no renewal moves its end
		next += l.Remaining() - validity(l.ttl, l.m.cfg.DriftFactor, l.m.cfg.Margin)
	}
	return min(next, confirmEvery-jitter(min(interval, confirmEvery)/5))
}

// renewInterval is the time between two renewals of a lock: a third of its TTL,
// half of the validity where drift and margin leave less than that, and a minute at
// most.
func (m *Manager) renewInterval(ttl time.Duration) time.Duration {
	return cmp.Or(m.cfg.RenewInterval, max(min(ttl/3, m.cfg.longestInterval(ttl), confirmEvery), time.Millisecond))
}

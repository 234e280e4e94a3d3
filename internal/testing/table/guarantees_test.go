package table

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// guarantees hold in every run, in each set-up for which the manual promises them. No exception excuses a violation.
var guarantees = []rule{
	{exclusion, checkExclusion},
	{"a semaphore has no more than its permits", checkPermits},
	{survival, checkSurvival},
	{"errors are of an expected kind", checkErrorKinds},
	{"a routine event is not reported as a rejection", checkRejections},
	{"a call ends with its context", checkDeadlines},
	{"Close takes two seconds at most", checkClose},
	{noLeaks, checkLeaks},
}

const (
	exclusion = "exclusion"
	survival  = "a renewed lock survives"
	noLeaks   = "Close leaves no goroutine or connection"
)

const (
	unlockTime = 250 * time.Millisecond // for which Unlock outlasts its context
	closeTime  = 2 * time.Second
)

// isBestEffort reports whether a guarantee is violated in one of the four set-ups for which the manual does not
// promise it. There it is judged as typical, so that a broken repair or role check still fails.
func (r *run) isBestEffort(guarantee string, v violation) bool {
	if guarantee != exclusion && guarantee != survival {
		return false
	}
	if guarantee == exclusion && r.hasGracePeriod() {
		return false
	}
	if slices.ContainsFunc(v.holds, r.mayLackRepair) {
		return true
	}
	switch r.event.name {
	case "rolling-restart": // without the restart guard, a node can restart before the previous one is repaired
		return r.isQuorum()
	case "writable-demotion": // a pooled connection to the replica can go unnoticed, unless a failover client closes it
		return r.access.name == "client" && r.deployment.name != "sentinel"
	case "hang-failover": // the client can wait for the silent master for half of the default TTL
		return r.access.name == "client" && r.deployment.has(slots) && v.caller.ttl == 0
	}
	return false
}

// mayLackRepair reports whether a node of a quorum has lost data under a lock that is extended by hand and has a
// rival. The rival's attempt can block the repair that follows an Extend, and nothing repeats it before the next one.
func (r *run) mayLackRepair(h *hold) bool {
	stored := span{h.from, h.to + far} // until its release has arrived
	lostData := slices.ContainsFunc(r.losses, func(l loss) bool { return l.overlaps(stored) })
	return r.workload.name == "extend" && r.isQuorum() && lostData && r.hasContender(h.caller)
}

// hasGracePeriod reports whether the holders must learn of a loss before a rival can acquire. That needs an old
// server that has stopped accepting writes when the new one starts.
func (r *run) hasGracePeriod() bool { return r.event.needs&lateDemotion == 0 }

// checkExclusion allows two holders only without a grace period, and only if the event has lost the lock of one,
// which then is not extended again.
func checkExclusion(r *run) (found []violation) {
	for _, o := range r.overlaps {
		about := fmt.Sprintf("acquired %q at %v, which %s held %v",
			o.second.lock.Resource(), o.second.from, o.first.caller.name, o.first.span)
		isTold := func(h *hold) bool { return r.mayHaveLost(h) && !r.extendedAfter(h, o.second.from) }
		switch {
		case r.hasGracePeriod(), !r.mayHaveLost(o.first) && !r.mayHaveLost(o.second):
			found = append(found, violated(o.second.caller, "%s", about).of(o.first))
		case !isTold(o.first) && !isTold(o.second):
			found = append(found, violated(o.second.caller, "%s and went on extending", about).of(o.first))
		}
	}
	return append(found, checkJobRuns(r)...)
}

// checkPermits requires that a semaphore uses no more locks than it has permits. Each of those has one holder.
func checkPermits(r *run) (found []violation) {
	used := make(map[string]map[string]bool) // the permits of each semaphore
	for _, h := range r.allHolds() {
		c := h.caller
		if used[c.resource] == nil {
			used[c.resource] = make(map[string]bool)
		}
		used[c.resource][h.lock.Resource()] = true
		if n := len(used[c.resource]); c.permits > 0 && n > c.permits {
			found = append(found, violated(c, "%q has used %d permits of %d", c.resource, n, c.permits))
		}
	}
	return found
}

// checkJobRuns allows two runs of a job for one key only if the event may have lost the mark of one.
func checkJobRuns(r *run) (found []violation) {
	runs := make(map[string]*hold)
	for _, h := range r.allHolds() {
		id := h.lock.Resource() + " " + h.jobRun
		if other := runs[id]; other != nil && h.jobRun != "" && !r.mayHaveLost(other) && !r.mayHaveLost(h) {
			found = append(found, violated(h.caller, "ran the job %s %v, and %s %v", id, h.span, other.caller.name, other.span))
		}
		runs[id] = h
	}
	return found
}

// mayHaveLost reports whether the event may have lost a lock on a majority. In a quorum, that is possible
// only before the lock has reached all nodes, or if they lose their data together.
func (r *run) mayHaveLost(h *hold) bool {
	return slices.ContainsFunc(r.losses, func(l loss) bool {
		written := span{h.requestedAt, h.from}
		switch {
		case r.isQuorum() && !r.widespread:
			written.to = h.repairedAt
		case l.total:
			written.to = forever
		}
		return l.overlaps(written)
	})
}

// extendedAfter reports whether an extension has succeeded that began after the given time and all losses.
func (r *run) extendedAfter(h *hold, at time.Duration) bool {
	for _, l := range r.losses {
		if !l.total {
			at = max(at, l.to)
		}
	}
	return h.lock.Until().Sub(r.start) > at+h.lock.TTL()*99/100
}

// checkSurvival requires that a lock lasts until its release, unless the event has lost it or outlasted it.
func checkSurvival(r *run) (found []violation) {
	for _, h := range r.allHolds() {
		if h.err != nil && !r.mayHaveLost(h) && !r.hasOutlasted(h.err, h.span, h.lock.TTL()) {
			found = append(found, violated(h.caller, "the lock on %q lasted %v: %v", h.lock.Resource(), h.span, h.err).of(h))
		}
	}
	for _, c := range r.failedCalls() {
		explained := slices.ContainsFunc(c.holds, func(h *hold) bool { return h.err != nil || r.mayHaveLost(h) })
		if waiting := (&hold{span: span{c.to, c.to}, requestedAt: c.from, repairedAt: c.to}); len(c.holds) == 0 {
			// LockAll holds some locks while it waits for others.
			explained = r.mayHaveLost(waiting) || r.hasOutlasted(c.err, c.span, defaultTTL)
		}
		if errors.Is(c.err, redlock.ErrNotHeld) && !explained {
			found = append(found, c.violated("found its lock ended").of(c.holds...))
		}
	}
	return found
}

// hasOutlasted reports whether a lock has expired in an outage of more than half its TTL.
func (r *run) hasOutlasted(err error, held span, ttl time.Duration) bool {
	isTooLong := func(outage span) bool { return outage.length() > ttl/2 }
	return errors.Is(err, redlock.ErrExpired) && slices.ContainsFunc(r.outagesDuring(call{span: held}), isTooLong)
}

// checkErrorKinds requires that every error is one that a caller must expect from a valid call.
func checkErrorKinds(r *run) (found []violation) {
	for _, c := range r.failedCalls() {
		if !errors.Is(c.err, redlock.ErrNotHeld) && !errors.Is(c.err, redlock.ErrTaken) && !isUnanswered(c.err) {
			found = append(found, c.violated("has an unexpected error"))
		}
	}
	return found
}

// checkRejections requires that the operator gets no false alarm.
func checkRejections(r *run) (found []violation) {
	for _, rejection := range r.rejections {
		found = append(found, violated(nil, "%s", rejection))
	}
	return found
}

// checkDeadlines requires that no call outlasts its context, except for a release.
func checkDeadlines(r *run) (found []violation) {
	calls := r.allCalls()
	for _, c := range r.callers {
		calls = append(calls, call{span: c.interrupted, caller: c})
	}
	for _, c := range calls {
		if c.timeout > 0 && c.length() > c.timeout {
			found = append(found, c.violated("outlasted its context"))
		}
		for _, phase := range c.phases() {
			limit := r.usage.deadline
			if isRelease := len(phase.holds) > 0; isRelease {
				limit = r.releaseLimit(phase)
			}
			if r.usage.deadline > 0 && phase.length() > limit {
				found = append(found, c.violated("outlasted its context"))
			}
		}
	}
	return found
}

// releaseLimit returns how long a release may take in a cycle that has a deadline. With a NodeTimeout, it ignores a
// context that has ended before, and waits that long both for its own replies and for those of the handoff.
func (r *run) releaseLimit(release call) time.Duration {
	endedBefore := release.from >= release.holds[0].requestedAt+r.usage.deadline
	if r.usage.nodeTimeout > 0 && endedBefore {
		return 2 * r.usage.nodeTimeout
	}
	return r.usage.deadline + unlockTime
}

// checkClose requires that Close returns in time. It must not blame a function of the caller, since none blocks.
func checkClose(r *run) (found []violation) {
	for _, c := range r.closings {
		blamesCaller := c.err != nil && strings.Contains(c.err.Error(), "of the caller")
		if c.length() > closeTime || blamesCaller {
			found = append(found, violated(nil, "Close took %v %v: %v", c.length(), c.span, c.err))
		}
	}
	return found
}

func checkLeaks(r *run) (found []violation) {
	for _, leak := range r.leaks {
		found = append(found, violated(nil, "after Close: %s", leak))
	}
	return found
}

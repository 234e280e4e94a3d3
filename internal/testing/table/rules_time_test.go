package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// Every wake-up in the library has a slow fallback, so a result can be right and still come too late.
// These rules compare the times of a run with those that the manual gives. They treat some workloads and events
// differently by name. A new one gets the strictest limits, and a failure shows whether it needs others.

const (
	pollTime      = 1300 * time.Millisecond // the longest default backoff, for a waiter that nothing wakes
	campaignPause = 2 * time.Second         // the longest time before a candidate campaigns again
	startupTime   = time.Second             // at the start of a run

	maxAttemptGap  = 2 * time.Second        // for which a waiter may make no attempt, and so miss an outage
	noticeTime     = 4 * time.Second        // in which attempts reveal any outage
	refusalTime    = 500 * time.Millisecond // in which they reveal that a server refuses connections
	attemptTime    = 6 * time.Second        // at worst, if no majority replies
	maxRestartWait = 2 * time.Second        // for which calls wait for a server that refuses connections
	repeatTime     = 2 * time.Second        // for which a waiter repeats attempts that fail quickly
)

// checkHandoffs requires that no lock or permit stays free while a caller waits for it.
func checkHandoffs(r *run) (found []violation) {
	steps := make(map[string][]step) // by resource
	for _, c := range r.callers {
		steps[c.resource] = append(steps[c.resource], c.steps()...)
	}
	for resource, steps := range steps {
		slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
		var state occupancy
		for _, s := range steps {
			for _, v := range state.apply(s) {
				for _, healthy := range r.healthyPeriods() {
					if idle := v.within(healthy); idle.length() > r.handoffTime() {
						late := violated(nil, "%q was free for %v %v, while callers waited", resource, idle.length(), idle)
						late.delay = idle.length() - r.handoffTime()
						found = append(found, late)
					}
				}
			}
		}
	}
	return found
}

// handoffTime returns ten round trips. In a quorum, the far node decides when the near ones differ. That happens if
// callers race, or if a contender occupies a node.
func (r *run) handoffTime() time.Duration {
	var polling time.Duration
	occupied := r.isQuorum() && r.workload.name == "extend" // by a contender that is in no manager
	if r.polls() || occupied && r.acl.name == "no-channels" {
		polling = pollTime
	}
	race := r.polls() || r.usage.speedUp > 0 ||
		slices.Contains([]string{"extend", "readers", "lockall"}, r.workload.name)
	if r.isQuorum() && race {
		return polling + 10*far
	}
	return polling + 10*near
}

// polls reports whether waiters must poll for the releases of other managers.
func (r *run) polls() bool { return r.acl.name == "no-channels" && len(r.managers) > 1 }

// healthyPeriods returns when the managers have had the time to connect to servers that work.
func (r *run) healthyPeriods() []span {
	if r.event.name == "none" {
		return []span{{startupTime, r.measured.to}}
	}
	after := r.measured
	after.from = max(after.from, r.restoredKeysEnd()+pollTime) // nothing announces their expiry
	if r.isQuorum() && r.widespread && r.eventTime.length() >= lastingOutage {
		// The node that stayed up has extended the keys of the locks until those expired.
		after.from = r.eventTime.from + 2*defaultTTL
	}
	return []span{{startupTime, r.eventTime.from}, after}
}

// A step is a change in what a caller does with its resource.
type step struct {
	at     time.Duration
	caller *caller
	action action
}

type action uint8

const (
	waits action = iota
	givesUp
	acquires
	releases
)

// steps returns what the caller has done, in order.
func (c *caller) steps() (steps []step) {
	wait := func(s span) {
		if c.run.workload.name == "election" {
			s.from += campaignPause
		}
		if c.waits && s.length() > 0 {
			steps = append(steps, step{s.from, c, waits})
		}
	}
	for i, h := range c.holds {
		if sameGroup := i > 0 && c.holds[i-1].span == h.span; !sameGroup {
			wait(span{h.requestedAt, h.from})
			steps = append(steps, step{h.from, c, acquires}, step{h.to, c, releases})
		}
	}
	for _, failed := range c.calls {
		if failed.err != nil && len(failed.holds) == 0 {
			wait(failed.span)
			steps = append(steps, step{failed.to, c, givesUp})
		}
	}
	if c.interrupted.length() > 0 {
		wait(c.interrupted)
		steps = append(steps, step{c.interrupted.to, c, givesUp})
	}
	return steps
}

// An occupancy is who holds a resource and who waits for it, after some steps.
type occupancy struct {
	holders, waiters []*caller
	vacancies        []span // the times for which waiters could have acquired, oldest first
}

// apply makes a step, and returns the vacancies that it ends.
func (o *occupancy) apply(s step) (ended []span) {
	isActing := func(c *caller) bool { return c == s.caller }
	o.waiters = slices.DeleteFunc(o.waiters, isActing)
	o.holders = slices.DeleteFunc(o.holders, isActing)
	switch s.action {
	case waits:
		o.waiters = append(o.waiters, s.caller)
	case acquires:
		o.holders = append(o.holders, s.caller)
	}
	endFirst := func() {
		o.vacancies[0].to = s.at
		ended = append(ended, o.vacancies[0])
		o.vacancies = o.vacancies[1:]
	}
	if s.action == acquires && len(o.vacancies) > 0 {
		endFirst()
	}
	for len(o.vacancies) > o.couldAcquire() {
		endFirst()
	}
	for len(o.vacancies) < o.couldAcquire() {
		o.vacancies = append(o.vacancies, span{from: s.at})
	}
	return ended
}

// couldAcquire returns how many of the waiters could acquire now, whatever their order is.
func (o *occupancy) couldAcquire() int {
	if len(o.waiters) == 0 {
		return 0
	}
	isWriter := func(c *caller) bool { return !c.shared }
	if !slices.ContainsFunc(o.waiters, isWriter) && !slices.ContainsFunc(o.holders, isWriter) {
		return len(o.waiters)
	}
	return min(len(o.waiters), max(max(o.waiters[0].permits, 1)-len(o.holders), 0))
}

// checkFailures requires that every call ends in time. If its context ends it, the error must report an outage
// that the manager has noticed.
func checkFailures(r *run) (found []violation) {
	for _, c := range r.allCalls() {
		for _, phase := range c.phases() {
			for _, outage := range r.outagesFor(c.caller) {
				if late := phase.within(outage).to - r.failureDue(c.caller, phase, outage); late > 0 {
					found = append(found, phase.violated(fmt.Sprint("ended ", late, " too late")))
				}
			}
		}
		endsInOutage := func(outage span) bool { return r.noticedAt(c.caller, outage) < c.to && c.to < outage.to }
		hidden := errors.Is(c.err, context.DeadlineExceeded) && !errors.Is(c.err, redlock.ErrNoQuorum) &&
			!errors.Is(c.err, redlock.ErrNotHeld)
		if hidden && slices.ContainsFunc(r.outagesFor(c.caller), endsInOutage) {
			found = append(found, c.violated("did not report the outage"))
		}
	}
	return found
}

// phases returns the call itself, preceded by its acquisition if it has released a lock.
func (c call) phases() []call {
	if len(c.holds) == 0 {
		return []call{c}
	}
	return []call{{span: span{c.holds[0].requestedAt, c.holds[0].from}, caller: c.caller}, c}
}

// outagesFor returns the outages in which all calls of a caller must fail.
func (r *run) outagesFor(c *caller) []span {
	switch {
	case r.workload.name == "job", r.workload.name == "shutdown": // these wait through an outage
		return nil
	case r.isQuorum() && !r.widespread:
		return nil
	case r.deployment.has(slots) && !r.widespread && (c.onOtherShard || c.permits > 0 || r.workload.name == "lockall"):
		return nil
	}
	return r.outages
}

// failureDue returns when a phase of a call must have failed, if the outage lasts that long.
func (r *run) failureDue(c *caller, phase call, outage span) time.Duration {
	isWait := len(phase.holds) == 0 && (c.waits || c.hold == forever)
	if r.workload.name == "election" {
		isWait = true
		phase.from += campaignPause
	}
	start := max(phase.from, outage.from)
	if isWait && phase.from < outage.from {
		start += maxAttemptGap
	}
	var due time.Duration
	switch {
	case r.usage.nodeTimeout > 0 && isWait:
		due = start + 3*r.usage.nodeTimeout // it makes at least three attempts
	case r.usage.nodeTimeout > 0:
		due = start + 2*r.usage.nodeTimeout // a release and its handoff
	case r.refusesDials && r.access.name == "address": // a client retries its dials
		due = max(start, outage.from+maxAttemptGap+maxRestartWait) + refusalTime
	default:
		due = start + attemptTime + max(r.usage.dialTimeout-connectTimeout, 0)
	}
	if isWait {
		due += repeatTime
	}
	return due
}

// noticedAt returns when the manager of a caller must know of an outage: once it has called NodeDown for a
// majority, or else after a fixed time. It does not call NodeDown for one shard of a cluster.
func (r *run) noticedAt(c *caller, outage span) time.Duration {
	latest := outage.from + maxAttemptGap + noticeTime
	switch {
	case r.refusesDials && r.access.name == "address":
		latest = outage.from + maxAttemptGap + refusalTime
	case r.event.name == "paused-writes": // each new connection works at first, so the node counts as up again
		return forever
	}
	isEarlier := func(at time.Duration) bool { return at < outage.from }
	reports := slices.DeleteFunc(slices.Clone(r.noticed[c.Manager]), isEarlier)
	if majority := len(r.sites)/2 + 1; len(reports) >= majority {
		return min(reports[majority-1], latest)
	}
	return latest
}

// checkIsolation requires that a call without a rival takes ten round trips at most, if it does not need the server
// that the event hits. Only the workload trylock has such calls. In a quorum, they may need the far node instead.
func checkIsolation(r *run) (found []violation) {
	limit := 10 * near
	if r.isQuorum() && (r.deployment.name != "quorum-far-first" || r.event.name == "rolling-restart") {
		limit = 10 * far
	}
	for _, c := range r.allCalls() {
		spared := !r.widespread && (r.isQuorum() || c.caller.onOtherShard)
		if !spared || r.workload.name != "trylock" || r.hasContender(c.caller) {
			continue
		}
		for _, phase := range c.phases() {
			if phase.from > startupTime && phase.length() > limit {
				found = append(found, phase.violated("was slow"))
			}
		}
	}
	return found
}

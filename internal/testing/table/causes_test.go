package table

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/vote"
	"github.com/redlock-go/redlock/redlock"
)

// An exception must recognize its cause with every seed, and excuse nothing else. These functions find the causes in
// the record of a run.

// followsFailure reports whether an outage has failed an earlier call for the same resource, and has ended
// so recently that the managers may not have recovered from it yet.
func (r *run) followsFailure(c call) bool {
	hasEnded := func(outage span) bool { return outage.to <= c.to }
	if !slices.ContainsFunc(r.outagesDuring(c), hasEnded) {
		return false
	}
	return slices.ContainsFunc(r.failedCalls(), func(earlier call) bool {
		return isUnanswered(earlier.err) && earlier.caller.resource == c.caller.resource && earlier.from <= c.from
	})
}

// meetsFailingCalls reports whether a call has had enough rivals only if those count that have then failed without
// a verdict. The keys of their attempts occupy some nodes meanwhile.
func (r *run) meetsFailingCalls(c call) bool {
	return !r.hadRivals(c) && r.hadRivalsIn(c, func(other *caller) []span {
		periods := slices.Clone(other.claims)
		for _, failed := range other.calls {
			if isUnanswered(failed.err) {
				periods = append(periods, failed.span)
			}
		}
		return periods
	})
}

// isDivided reports whether some nodes of a quorum have voted on a call, and the one that the event has hit
// would have decided it.
func (r *run) isDivided(c call) bool {
	votes, voted := errors.AsType[*redlock.QuorumError](c.err)
	missing := r.isQuorum() && c.overlaps(span{r.eventTime.from, r.measured.from})
	return missing && voted && votes.Yes+votes.No > 0 && errors.Is(c.err, redlock.ErrNoQuorum)
}

// countGivenUp returns how many waits for a resource a deadline has ended during a period.
func (r *run) countGivenUp(resource string, during span) (n int) {
	for _, c := range r.failedCalls() {
		isWait := c.caller.resource == resource && len(c.holds) == 0
		if isWait && errors.Is(c.err, context.DeadlineExceeded) && during.overlaps(span{c.to, c.to}) {
			n++
		}
	}
	return n
}

func (r *run) hasContender(c *caller) bool {
	return slices.ContainsFunc(r.callers, func(other *caller) bool { return other != c && other.resource == c.resource })
}

// lacksRepair reports whether a hold of a resource has been lost, and several attempts in a row have blocked its
// repair on some server. A key that is never released, or a repair that is not retried, does not count.
func (r *run) lacksRepair(resource string) bool {
	const minBlockers = 3
	return slices.ContainsFunc(r.allHolds(), func(h *hold) bool {
		isBlocked := func(server *fakeredis.Node) bool {
			return len(r.blockers[repair{server, keyPrefix + h.lock.Resource(), h.lock.Token()}]) >= minBlockers
		}
		return h.caller.resource == resource && errors.Is(h.err, redlock.ErrLost) && slices.ContainsFunc(r.servers, isBlocked)
	})
}

// repeatsRecentRelease reports whether Close has repeated a release until it gave up, and that release began so
// recently that an earlier request for its token can still be blocked in a client.
func (r *run) repeatsRecentRelease() bool {
	for _, sent := range r.releases {
		if sent.from > r.measured.to-readTimeout && sent.to > r.measured.to+time.Second {
			return true
		}
	}
	return false
}

// hasAttempt reports whether an attempt for a resource, or for one of its permits or members, has begun during a
// period and satisfies f.
func (r *run) hasAttempt(resource string, during span, f func(*attempt) bool) bool {
	for _, a := range r.attempts {
		if strings.HasPrefix(a.key, keyPrefix+resource) && during.overlaps(span{a.at, a.at}) && f(a) {
			return true
		}
	}
	return false
}

// isSplit reports whether the near nodes of a quorum have not agreed on an attempt.
func (r *run) isSplit(a *attempt) bool {
	return r.isQuorum() && (len(a.found) == 1 || a.found[0] != a.found[1])
}

// awaitsFarNode reports whether an attempt has won only one near node of a quorum, so that the far one decides it.
func (r *run) awaitsFarNode(a *attempt) bool { return r.isSplit(a) && slices.Contains(a.found, "") }

func (r *run) hasWon(token string) bool {
	return slices.ContainsFunc(r.allHolds(), func(h *hold) bool { return h.lock.Token() == token })
}

// meetsSplitVote reports whether a call has been refused by the key of an attempt that has then lost at the far node.
// While a near node is missing, a release that reaches the far one late is enough for that.
func (r *run) meetsSplitVote(c call) bool {
	isLoser := func(token string) bool {
		other := r.attempts[token]
		return other != nil && len(other.found) == 1 && r.awaitsFarNode(other) && !r.hasWon(token)
	}
	return r.hasAttempt(c.caller.resource, c.span, func(a *attempt) bool { return slices.ContainsFunc(a.found, isLoser) })
}

// longestPause returns how long a caller may pause after the split votes of a period, if the last has taken roundTrip.
// Each doubles the pause, however quick it was. The servers do not see which call an attempt belongs to, so all those
// of the manager count.
func (r *run) longestPause(key, owner string, during span, roundTrip time.Duration) time.Duration {
	const maxDoublings = 4 // as in the library
	splits := 0
	for _, a := range r.attempts {
		if a.key == key && ownerOf(a.token) == owner && during.overlaps(span{a.at, a.at}) && r.isSplit(a) {
			splits++
		}
	}
	return min(roundTrip, vote.MaxStragglerWait) << min(splits, maxDoublings)
}

// pausesUntil reports whether an attempt has failed after it has waited for the far node, and its caller may have
// backed off until the end of a vacancy.
func (r *run) pausesUntil(a *attempt, vacancy span) bool {
	releasedAt := r.releases[a.token].to
	took := releasedAt - a.at // it includes the time to connect to that node
	if !r.awaitsFarNode(a) || took < far || took > 10*far || r.hasWon(a.token) {
		return false
	}
	races := span{min(vacancy.from, a.at), a.at}
	return vacancy.to <= releasedAt+r.longestPause(a.key, ownerOf(a.token), races, took)+2*far
}

// countStrayKeys returns how many different tokens have refused an attempt or a survey for a resource during a period,
// although no caller held the key when the reply arrived. Each is that of another attempt, or of a lock whose release
// is late or lost.
func (r *run) countStrayKeys(resource string, during span) int {
	holds := r.allHolds()
	stray := make(map[string]bool)
	for _, f := range r.refusals {
		replied := f.at + near/2
		isHolder := func(h *hold) bool { return h.from < replied && replied < h.to && keyPrefix+h.lock.Resource() == f.key }
		if during.overlaps(span{f.at, f.at}) && strings.HasPrefix(f.key, keyPrefix+resource) &&
			!slices.ContainsFunc(holds, isHolder) {
			stray[f.value] = true
		}
	}
	return len(stray)
}

// causesOfPolling returns the period in which a stray refusal leaves the waiters to poll during a late handoff.
//
// The waiters for a permit stay behind the one that has been refused. For a lock, the manager assumes a holder
// elsewhere, so that no release wakes a waiter until the next exclusive hold has ended.
func (r *run) causesOfPolling(v violation) span {
	if r.workload.roles[0].permits > 0 {
		return span{v.vacancy.from - pollTime, v.vacancy.to}
	}
	const doubtTime = 100 * time.Millisecond // the assumption outlasts that release by returnTime and some round trips
	released := r.lastHold(v.resource, func(h *hold) bool { return h.to <= v.vacancy.from })
	previous := r.lastHold(v.resource, func(h *hold) bool { return h.to <= released.from && !h.caller.shared })
	return span{previous.to - doubtTime, v.vacancy.to}
}

// lastHold returns the time of the last hold of a resource that satisfies f, or the zero value.
func (r *run) lastHold(resource string, f func(*hold) bool) (last span) {
	for _, h := range r.allHolds() {
		if h.caller.resource == resource && h.to > last.to && f(h) {
			last = h.span
		}
	}
	return last
}

package table

import (
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/vote"
)

// The public API does not show single attempts. An exception whose cause is a race finds it in what the servers saw.

// An attempt is one try to acquire an exclusive lock or a permit, as the near servers have seen it.
type attempt struct {
	key, token string
	at         time.Duration // when it reached the first of them
	releasedAt time.Duration // when its release reached the last of them, or 0
	isFirst    bool          // of its call
	grants     int
}

var (
	setDigest     = redis.NewScript(scripts.Set).Hash()
	acquireDigest = redis.NewScript(scripts.Acquire).Hash()
	releaseDigest = redis.NewScript(scripts.Release).Hash()
)

// noteAttempt records the command that a near server is about to execute, if an exception needs it.
func (r *run) noteAttempt(server *fakeredis.Node, c fakeredis.Command) {
	var a attempt
	switch {
	case c.Name == "SET":
		a = attempt{key: c.Args[0], token: c.Args[1], isFirst: true}
	case c.Name == "EVALSHA" && (c.Args[0] == setDigest || c.Args[0] == acquireDigest):
		a = attempt{key: c.Args[2], token: c.Args[3], isFirst: c.Args[0] == setDigest}
	case c.Name == "EVALSHA" && c.Args[0] == releaseDigest:
		r.noteRelease(c.Args[3])
		return
	case c.Name == "EVAL":
		r.noteResentScript()
		return
	default:
		return
	}
	a.at = r.now()
	isFree := server.Get(a.key) == ""

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.attempts[a.token] == nil {
		r.attempts[a.token] = &a
	}
	if isFree {
		r.attempts[a.token].grants++
	}
}

func (r *run) noteRelease(token string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.attempts[token]; a != nil {
		a.releasedAt = r.now()
	}
}

func (r *run) noteResentScript() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resentAt = append(r.resentAt, r.now())
}

// hasResentScript reports whether a server has been sent a script that it did not know during a period. That happens
// after a flush or a failover, and lets a later command pass it.
func (r *run) hasResentScript(during span) bool {
	return slices.ContainsFunc(r.resentAt, func(at time.Duration) bool { return during.overlaps(span{at, at}) })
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

// awaitsFarNode reports whether an attempt has won only one near node of a quorum, so that the far one decides it.
func (r *run) awaitsFarNode(a *attempt) bool { return r.isQuorum() && a.grants == 1 }

// pausesUntil reports whether an attempt has failed after it has waited for the far node, and its caller may have
// backed off until the end of a vacancy. Each split vote of a call doubles the pause, four times at most.
func (r *run) pausesUntil(a *attempt, vacancy span) bool {
	took := a.releasedAt - a.at // it includes the time to connect to that node
	isWon := func(h *hold) bool { return h.lock.Token() == a.token }
	if !r.awaitsFarNode(a) || took < far || took > 10*far || slices.ContainsFunc(r.allHolds(), isWon) {
		return false
	}
	splits := 0
	for _, other := range r.attempts {
		if other.key == a.key && ownerOf(other.token) == ownerOf(a.token) && r.awaitsFarNode(other) &&
			vacancy.from <= other.at && other.at <= a.at {
			splits++
		}
	}
	return vacancy.to <= a.releasedAt+min(took, vote.MaxStragglerWait)<<min(splits, 4)+2*far
}

// raceTime is how long a manager still assumes a holder elsewhere after a release has shown that there is none.
const raceTime = 100 * time.Millisecond

// suspectsHolder reports whether the manager assumes a holder elsewhere during a hold, so that its release wakes no
// waiter. It does so when a new waiter is refused at a moment when no caller holds the resource: after a race, or by
// a key whose release the event has lost. That lasts until the next exclusive hold has ended.
func (r *run) suspectsHolder(h *hold) bool {
	resource := h.caller.resource
	holds := slices.DeleteFunc(r.allHolds(), func(other *hold) bool { return other.caller.resource != resource })
	var lastRelease time.Duration
	for _, earlier := range holds {
		if !earlier.caller.shared && earlier.to <= h.from {
			lastRelease = max(lastRelease, earlier.to)
		}
	}
	return r.hasAttempt(resource, span{lastRelease - raceTime, h.from}, func(a *attempt) bool {
		// A waiter whose attempts an outage has failed is still new.
		isNew := a.isFirst || len(r.outagesDuring(call{span: span{a.at, a.at}})) > 0
		replied := a.at + near/2
		isHolding := func(other *hold) bool { return other.from < replied && replied < other.to }
		return isNew && a.grants == 0 && !slices.ContainsFunc(holds, isHolding)
	})
}

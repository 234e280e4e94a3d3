package table

import (
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
)

// The public API does not show single attempts. An exception whose cause is a race finds it in what the servers saw.

// An attempt is one try to acquire an exclusive lock or a permit, as the near servers have seen it.
type attempt struct {
	key, token string
	at         time.Duration // when it reached the first of them
	isFirst    bool          // of its call
	grants     int
}

var setDigest, acquireDigest = redis.NewScript(scripts.Set).Hash(), redis.NewScript(scripts.Acquire).Hash()

// noteAttempt records the command that a near server is about to execute, if it is an acquire.
func (r *run) noteAttempt(server *fakeredis.Node, c fakeredis.Command) {
	var a attempt
	switch {
	case c.Name == "SET":
		a = attempt{key: c.Args[0], token: c.Args[1], isFirst: true}
	case c.Name == "EVALSHA" && (c.Args[0] == setDigest || c.Args[0] == acquireDigest):
		a = attempt{key: c.Args[2], token: c.Args[3], isFirst: c.Args[0] == setDigest}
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

package table

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/vote"
	"github.com/redlock-go/redlock/redlock"
)

// The public API does not show single attempts. An exception whose cause is a race finds it in what the servers saw.

// An attempt is one try to acquire an exclusive lock or a permit, as the near servers have seen it.
type attempt struct {
	key, token string
	at         time.Duration // when it reached the first of them
	found      []string      // the value of the key on each, or "" if it has granted the attempt
}

// A refusal is the answer of a near server, to an attempt or a survey, that a key exists.
type refusal struct {
	key string
	at  time.Duration
}

var (
	setDigest     = redis.NewScript(scripts.Set).Hash()
	acquireDigest = redis.NewScript(scripts.Acquire).Hash()
	readerDigest  = redis.NewScript(scripts.Reader).Hash()
	surveyDigest  = redis.NewScript(scripts.Survey).Hash()
	repairDigest  = redis.NewScript(scripts.Repair).Hash()
	releaseDigest = redis.NewScript(scripts.Release).Hash()
)

// noteCommand records what a near server is about to execute.
func (r *run) noteCommand(server *fakeredis.Node, c fakeredis.Command) {
	switch c.Name {
	case "SET":
		r.noteAttempt(server, c.Args[0], c.Args[1])
	case "EXISTS": // the survey on a cluster
		r.noteRefusal(server, c.Args[0])
	case "EVALSHA":
		count, _ := strconv.Atoi(c.Args[1])
		r.noteScript(server, c.Args[0], c.Args[2:2+count], c.Args[2+count:])
	}
}

func (r *run) noteScript(server *fakeredis.Node, digest string, keys, args []string) {
	switch digest {
	case setDigest, acquireDigest:
		r.noteAttempt(server, keys[0], args[0])
	case readerDigest:
		isAttempt := args[0] == "acquire" || args[0] == "arrive"
		if isAttempt && server.Get(keys[0]) != readersMarker {
			r.noteRefusal(server, keys[0])
		} else if args[0] == "release" {
			r.noteRelease(args[1])
		}
	case surveyDigest:
		for _, key := range keys {
			r.noteRefusal(server, key)
		}
	case releaseDigest:
		r.noteRelease(args[0])
	}
}

const readersMarker = "\x1ereaders"

func (r *run) noteAttempt(server *fakeredis.Node, key, token string) {
	value := r.noteRefusal(server, key)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.attempts[token] == nil {
		r.attempts[token] = &attempt{key: key, token: token, at: r.now()}
	}
	r.attempts[token].found = append(r.attempts[token].found, value)
}

// noteRefusal records a refusal if the server has the key, and returns its value.
func (r *run) noteRefusal(server *fakeredis.Node, key string) (value string) {
	if value = server.Get(key); value != "" {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.refusals = append(r.refusals, refusal{key, r.now()})
	}
	return value
}

func (r *run) noteRelease(token string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.releases[token] = span{cmp.Or(r.releases[token].from, r.now()), r.now()}
}

// A repair is that of one lock on one server.
type repair struct {
	server     *fakeredis.Node
	key, token string
}

// noteRepair records whether the key of another attempt blocks a repair that any server is about to execute.
func (r *run) noteRepair(server *fakeredis.Node, c fakeredis.Command) {
	if c.Name != "EVALSHA" || c.Args[0] != repairDigest {
		return
	}
	key, token := c.Args[2], c.Args[3]
	value := server.Get(key)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blocked[repair{server, key, token}] = value != "" && value != token
}

// lacksRepair reports whether a hold of a resource has been lost, and its last repair on some server was blocked.
func (r *run) lacksRepair(resource string) bool {
	return slices.ContainsFunc(r.allHolds(), func(h *hold) bool {
		isBlocked := func(server *fakeredis.Node) bool {
			return r.blocked[repair{server, keyPrefix + h.lock.Resource(), h.lock.Token()}]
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
	return vacancy.to <= releasedAt+r.longestPause(a.key, ownerOf(a.token), span{vacancy.from, a.at}, took)+2*far
}

// hasStrayRefusal reports whether a key has refused an attempt or a survey for a resource during a period, and no
// caller held it when the reply arrived. It is the key of another attempt, or one whose release is late or lost.
func (r *run) hasStrayRefusal(resource string, during span) bool {
	holds := r.allHolds()
	return slices.ContainsFunc(r.refusals, func(f refusal) bool {
		replied := f.at + near/2
		isHolder := func(h *hold) bool { return h.from < replied && replied < h.to && keyPrefix+h.lock.Resource() == f.key }
		return during.overlaps(span{f.at, f.at}) && strings.HasPrefix(f.key, keyPrefix+resource) &&
			!slices.ContainsFunc(holds, isHolder)
	})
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

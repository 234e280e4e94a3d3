package node

import (
	"errors"
	"slices"
	"time"
)

// maxUnsettled bounds the memory for pending releases. A node at this limit acquires nothing more.
const maxUnsettled = 8192

var (
	tooManyPending = &Result{Vote: Failed, Err: errors.New("too many releases are pending"), Unreachable: true}
	tokenInUse     = Failure(errors.New("an earlier acquire with this token has no reply yet"))
	notReleased    = Failure(errors.New("not released: the key may belong to another user of the token"))
)

// A releaseTracker indexes the claims on one node, and decides which commands are safe to send.
// It does no I/O. The node's mutex guards it.
type releaseTracker struct {
	node      int
	unsettled int                    // the number of unsettled claims
	leftovers map[identity][]*Record // ended locks that may have left their key
	users     map[identity]*Record   // the current user of each given token

	barrierFailed bool // as of the last reply, commands on an old connection may still execute
	draining      bool // the node is about to close, and cannot wait until they would have expired

	retryDelay time.Duration
	retryAt    time.Time
}

func newReleaseTracker(node int) releaseTracker {
	return releaseTracker{node: node, leftovers: make(map[identity][]*Record), users: make(map[identity]*Record)}
}

func (t *releaseTracker) claim(rec *Record) *claim { return &rec.claims[t.node] }

// begin records a call that is about to be sent. If the call must not be sent, it returns the result.
func (t *releaseTracker) begin(c *Call) (known *Result) {
	rec := c.Op.record
	switch {
	case rec == nil:
		return nil
	case c.kind.creates():
		return t.beginAcquire(c, rec)
	case c.kind == opRelease:
		return t.beginRelease(c, rec)
	case c.kind == opPersist && t.claim(rec).state != held:
		return no // a key that we might fail to release must keep its expiry
	}
	return nil
}

func (t *releaseTracker) beginAcquire(c *Call, rec *Record) (known *Result) {
	ours := t.claim(rec)
	if ours.ended || ours.inFlight() { // a repair that is too late or redundant
		return tokenInUse
	}
	if t.unsettled >= maxUnsettled {
		return tooManyPending
	}
	keyMayRemain := false // of an earlier use of the token, and without expiry
	if rec.Token.Given() && c.kind != opRepair {
		for _, earlier := range t.leftovers[rec.identity()] {
			if t.claim(earlier).state == acquiring {
				return tokenInUse
			}
			if earlier.Reserved() {
				c.kind = opTakeOver
			}
			keyMayRemain = keyMayRemain || earlier.NoExpiry && t.claim(earlier).leftover()
		}
		t.register(rec)
	}
	before := *ours
	c.seq = ours.send(c.kind)
	// Unless this node replies, it must not count as free when rec is released. The keys of several uses
	// could add up to a majority, which nobody may remove.
	ours.existed = ours.existed || keyMayRemain
	t.changed(rec, before)
	return nil
}

func (t *releaseTracker) beginRelease(c *Call, rec *Record) (known *Result) {
	ours := t.claim(rec)
	defer t.changed(rec, *ours)
	ours.ended = true
	mayBeForeign := ours.reusable && ours.state != held || t.reused(rec)
	switch {
	case ours.state == absent && ours.deleted:
		return yes
	case ours.state == absent:
		return no
	case mayBeForeign:
		return notReleased
	}
	c.seq = ours.send(opRelease)
	return nil
}

// overtaken reports whether sending c again could undo a command that was sent after it.
func (t *releaseTracker) overtaken(c *Call) bool {
	rec := c.Op.record
	switch {
	case rec == nil:
		return false
	case c.kind == opRelease:
		return c.seq != t.claim(rec).seq || t.reused(rec)
	}
	return c.kind.creates() && c.seq != t.claim(rec).seq
}

// update applies f to the claim of rec.
func (t *releaseTracker) update(rec *Record, f func(*claim)) {
	before := *t.claim(rec)
	f(t.claim(rec))
	t.changed(rec, before)
}

// changed updates the indexes after a change to the claim of rec.
func (t *releaseTracker) changed(rec *Record, before claim) {
	after := t.claim(rec)
	if after.pending() && t.reused(rec) {
		after.reusable = true // a later lock uses the token after all, so stop retrying
	}
	if before.unsettled() {
		t.unsettled--
	}
	if after.unsettled() {
		t.unsettled++
	}
	switch {
	case listed(after) && !listed(&before):
		t.leftovers[rec.identity()] = append(t.leftovers[rec.identity()], rec)
	case listed(&before) && !listed(after):
		t.unlist(rec)
	}
	switch {
	case !rec.Token.Given():
	case after.ended && t.users[rec.identity()] == rec:
		delete(t.users, rec.identity())
	case !after.ended && after.state == held:
		t.supersede(rec)
	}
	if after.abandoned() && !before.abandoned() && rec.NoExpiry { // last, because an attempt can still be setting it
		t.standIn(rec)
	}
}

// listed reports whether a claim belongs in leftovers. An ordinary release in flight does not.
func listed(c *claim) bool { return c.leftover() || c.ended && c.reusable && c.inFlight() }

// unlist removes rec from leftovers. It copies the list, because callers may be iterating over it.
func (t *releaseTracker) unlist(rec *Record) {
	id := rec.identity()
	others := slices.DeleteFunc(slices.Clone(t.leftovers[id]), func(other *Record) bool { return other == rec })
	if len(others) == 0 {
		delete(t.leftovers, id)
		return
	}
	t.leftovers[id] = others
}

// collect returns the records in leftovers whose claim satisfies is.
func (t *releaseTracker) collect(is func(*claim) bool) (found []*Record) {
	for _, records := range t.leftovers {
		for _, rec := range records {
			if is(t.claim(rec)) {
				found = append(found, rec)
			}
		}
	}
	return found
}

// reused reports whether a later lock has the same key and token, so that releasing rec would delete its key.
func (t *releaseTracker) reused(rec *Record) bool {
	if len(t.users) == 0 {
		return false
	}
	user := t.users[rec.identity()]
	return user != nil && user != rec
}

// register makes rec the user of its token, which stops the pending releases of earlier users.
func (t *releaseTracker) register(rec *Record) {
	t.users[rec.identity()] = rec
	for _, earlier := range t.leftovers[rec.identity()] {
		t.update(earlier, func(c *claim) { c.reusable = true })
	}
}

// supersede drops the abandoned claims of a token's earlier users, now that the key belongs to rec.
// One without expiry stays, because rec may leave the key behind.
func (t *releaseTracker) supersede(rec *Record) {
	for _, earlier := range t.leftovers[rec.identity()] {
		mayRecreateKey := t.claim(earlier).inDoubt && t.barrierFailed
		if t.claim(earlier).abandoned() && !earlier.NoExpiry && !mayRecreateKey {
			t.update(earlier, (*claim).drop)
		}
	}
}

// standIn drops the abandoned claims of a token's earlier users, now that rec has abandoned the same key
// and never expires. Otherwise each use would add one for as long as the node is down.
func (t *releaseTracker) standIn(rec *Record) {
	for _, earlier := range t.leftovers[rec.identity()] {
		if c := t.claim(earlier); earlier != rec && c.abandoned() && !c.inDoubt && !earlier.Reserved() {
			t.update(earlier, (*claim).drop)
		}
	}
}

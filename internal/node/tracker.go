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
	unsettled int                   // the number of unsettled claims
	leftovers map[identity][]*Entry // ended locks that may have left their key
	users     map[identity]*Entry   // the current user of each given token

	barrierFailed bool // as of the last reply, commands on an old connection may still execute
	draining      bool // the node is about to close, and cannot wait until they would have expired

	retryDelay time.Duration
	retryAt    time.Time
}

func newReleaseTracker(node int) releaseTracker {
	return releaseTracker{node: node, leftovers: make(map[identity][]*Entry), users: make(map[identity]*Entry)}
}

func (t *releaseTracker) claim(e *Entry) *claim { return &e.claims[t.node] }

// begin records a call that is about to be sent. If the call must not be sent, it returns the result.
func (t *releaseTracker) begin(c *Call) (known *Result) {
	e := c.Op.entry
	switch {
	case e == nil:
		return nil
	case c.kind.creates():
		return t.beginAcquire(c, e)
	case c.kind == opRelease:
		return t.beginRelease(c, e)
	case c.kind == opPersist && t.claim(e).state != held:
		return no // a key that we might fail to release must keep its expiry
	}
	return nil
}

func (t *releaseTracker) beginAcquire(c *Call, e *Entry) (known *Result) {
	ours := t.claim(e)
	if ours.ended || ours.inFlight() { // a repair that is too late or redundant
		return tokenInUse
	}
	if t.unsettled >= maxUnsettled {
		return tooManyPending
	}
	keyMayRemain := false // of an earlier use of the token, and without expiry
	if e.Token.Given() && c.kind != opRepair {
		for _, earlier := range t.leftovers[e.identity()] {
			if t.claim(earlier).state == acquiring {
				return tokenInUse
			}
			if earlier.Reserved() {
				c.kind = opTakeOver
			}
			keyMayRemain = keyMayRemain || earlier.NoExpiry && t.claim(earlier).leftover()
		}
		t.register(e)
	}
	before := *ours
	c.seq = ours.send(c.kind)
	// Unless this node replies, it must not count as free when e is released. The keys of several uses
	// could add up to a majority, which nobody may remove.
	ours.existed = ours.existed || keyMayRemain
	t.changed(e, before)
	return nil
}

func (t *releaseTracker) beginRelease(c *Call, e *Entry) (known *Result) {
	ours := t.claim(e)
	defer t.changed(e, *ours)
	ours.ended = true
	mayBeForeign := ours.reusable && ours.state != held || t.reused(e)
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
	e := c.Op.entry
	switch {
	case e == nil:
		return false
	case c.kind == opRelease:
		return c.seq != t.claim(e).seq || t.reused(e)
	}
	return c.kind.creates() && c.seq != t.claim(e).seq
}

// update applies f to the claim of e.
func (t *releaseTracker) update(e *Entry, f func(*claim)) {
	before := *t.claim(e)
	f(t.claim(e))
	t.changed(e, before)
}

// changed updates the indexes after a change to the claim of e.
func (t *releaseTracker) changed(e *Entry, before claim) {
	after := t.claim(e)
	if after.pending() && t.reused(e) {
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
		t.leftovers[e.identity()] = append(t.leftovers[e.identity()], e)
	case listed(&before) && !listed(after):
		t.unlist(e)
	}
	switch {
	case !e.Token.Given():
	case after.ended && t.users[e.identity()] == e:
		delete(t.users, e.identity())
	case !after.ended && after.state == held:
		t.supersede(e)
	}
	if e.NoExpiry && after.abandoned() && !before.abandoned() {
		t.standIn(e)
	}
}

// listed reports whether a claim belongs in leftovers. An ordinary release in flight does not.
func listed(c *claim) bool { return c.leftover() || c.ended && c.reusable && c.inFlight() }

// unlist removes e from leftovers. It copies the list, because callers may be iterating over it.
func (t *releaseTracker) unlist(e *Entry) {
	id := e.identity()
	others := slices.DeleteFunc(slices.Clone(t.leftovers[id]), func(other *Entry) bool { return other == e })
	if len(others) == 0 {
		delete(t.leftovers, id)
		return
	}
	t.leftovers[id] = others
}

// collect returns the entries in leftovers whose claim satisfies is.
func (t *releaseTracker) collect(is func(*claim) bool) (found []*Entry) {
	for _, entries := range t.leftovers {
		for _, e := range entries {
			if is(t.claim(e)) {
				found = append(found, e)
			}
		}
	}
	return found
}

// reused reports whether a later lock has the same key and token, so that releasing e would delete its key.
func (t *releaseTracker) reused(e *Entry) bool {
	if len(t.users) == 0 {
		return false
	}
	user := t.users[e.identity()]
	return user != nil && user != e
}

// register makes e the user of its token, which stops the pending releases of earlier users.
func (t *releaseTracker) register(e *Entry) {
	t.users[e.identity()] = e
	for _, earlier := range t.leftovers[e.identity()] {
		t.update(earlier, func(c *claim) { c.reusable = true })
	}
}

// supersede drops the abandoned claims of a token's earlier users, now that the key belongs to e.
// One without expiry stays, because e may leave the key behind.
func (t *releaseTracker) supersede(e *Entry) {
	for _, earlier := range t.leftovers[e.identity()] {
		mayRecreateKey := t.claim(earlier).inDoubt && t.barrierFailed
		if t.claim(earlier).abandoned() && !earlier.NoExpiry && !mayRecreateKey {
			t.update(earlier, (*claim).drop)
		}
	}
}

// standIn drops the abandoned claims of a token's earlier users, now that e has abandoned the same key
// and never expires. Otherwise each use would add one for as long as the node is down.
func (t *releaseTracker) standIn(e *Entry) {
	for _, earlier := range t.leftovers[e.identity()] {
		if c := t.claim(earlier); earlier != e && c.abandoned() && !c.inDoubt && !earlier.Reserved() {
			t.update(earlier, (*claim).drop)
		}
	}
}

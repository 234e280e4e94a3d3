package redlock

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"
)

// ledger has the claims of all locks on one node. Whoever uses it or a claim holds the
// mutex that all nodes share.
type ledger struct {
	index  int // of the node, among the manager's
	unsure int // the number of claims that are neither gone nor held

	// inCharge has the entries whose claims are in doubt, until the node has answered a
	// release, and those whose token may be used again: the next use finds there what
	// this one may have left, and takes it over.
	inCharge map[use]*entry
	resuming *sync.Map // has the use of each Resume in progress
}

// maxUnsure limits how many keys of ours one node may have without our knowing. Each
// acquire takes its place before it is sent, so that there is one for its release.
const maxUnsure = 8192

// entry is a lock's key and token, and our claim to them on each node.
type entry struct {
	key     string
	token   token
	fence   uint64       // 0: none yet
	longest atomic.Int64 // that a node was asked to keep the key for; a Duration
	expires atomic.Int64 // when a key has expired that nobody deletes, in Unix time; 0: never

	claims []claim  // by node
	few    [5]claim // they are here where that is enough

	noExpiry bool
	fenced   bool
	guarded  bool // only a node that was admitted may grant it
}

// lasts notes for how long a node is asked to keep the key. One call at a time does so.
func (e *entry) lasts(ttl time.Duration) { e.longest.Store(max(e.longest.Load(), int64(ttl))) }

// expired reports whether the time of a key that nobody deletes is over.
func (e *entry) expired(now time.Time) bool {
	end := e.expires.Load()
	return end > 0 && now.Unix() > end
}

// use is a key with a token: two locks may have the same, one after the other.
type use struct{ key, token string }

func (e *entry) use() use { return use{e.key, e.token.text()} }

// afterlife is added to a TTL before a key is taken to have expired: the node's clock
// may be slow, and a reply may have been long on its way.
const afterlife = time.Second

// change does f to the claim on an entry, and updates unsure and inCharge. A step from
// one unsure phase to another may bypass it.
func (n *ledger) change(of *entry, f func(*claim)) {
	c := &of.claims[n.index]
	if c.unsure() {
		n.unsure--
	}
	f(c)
	tracked := c.phase == doubt || of.token.chosen() && c.phase != gone
	switch first := n.lastUse(of); {
	case tracked && first == nil:
		n.inCharge[of.use()] = of
	case tracked && first != of: // the token is in use again
		c.drop()
	case !tracked && first == of:
		delete(n.inCharge, of.use())
	}
	if c.unsure() {
		n.unsure++
	}
}

// lastUse is the entry in charge of the same key and token; nil: none is.
func (n *ledger) lastUse(of *entry) *entry {
	if len(n.inCharge) == 0 { // nearly always
		return nil
	}
	return n.inCharge[of.use()]
}

// usedAgain reports whether another lock has the same key and token, or a Resume may have
// seen the key: a release would delete it under its new holder.
func (n *ledger) usedAgain(of *entry) bool {
	_, resuming := n.resuming.Load(of.use())
	return resuming || cmp.Or(n.lastUse(of), of) != of
}

// takeOver puts an entry in charge of its key and token. A release that the last use still
// owes would delete the key of this one.
func (n *ledger) takeOver(of *entry) {
	before := n.lastUse(of)
	if before == nil || before == of {
		return
	}
	left, end := before.claims[n.index], before.expires.Load()
	n.change(before, (*claim).drop)
	of.lasts(time.Duration(before.longest.Load()))
	of.expires.Store(max(of.expires.Load(), end))
	n.change(of, func(c *claim) {
		c.phase, c.late, c.endless = doubt, left.late, left.endless || end == 0 // nothing but a release will end it
	})
}

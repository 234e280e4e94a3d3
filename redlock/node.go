package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// node is one server as the manager knows it: the link to it, which outlives its
// connections (see package link), and the claims that locks have there.
type node struct {
	name string // in errors and logs
	path string // in the configuration
	db   string // the number of its database
	link *link.Link

	sentinel   *sentinel // nil: the address is known
	replicated bool      // a write counts when replicas have it

	mu     *link.Mutex   // of all nodes
	ledger               // guarded by mu, as is all below
	pause  time.Duration // before releases are repeated
	due    time.Time     // when they are
	trial  *command      // whether this server takes batches; without a request it gets none
}

// command is what a node is asked, and what it has found.
type command struct {
	node    *node
	request *request
	count   *count   // nil: nobody counts the vote
	found   *finding // nil: nothing yet
	number  uint16   // of the command in its claim
}

// count is the tally of a ballot, and who is told of its votes.
type count struct {
	tally    tally
	decisive tally                  // the tally at the moment enough became true
	enough   func(tally) bool       // see ballot.when; nil: nobody waits
	then     func()                 // called once, at that moment
	each     func(node int, v vote) // see ballot.onEach
}

// Request is what a link sends.
func (c *command) Request() *link.Request { return &c.request.Request }

// Done takes what has become of the command.
func (c *command) Done(r *link.Result) (fits bool) {
	if r.Reply.HasCode("NOSCRIPT") && c.node.sendTextLocked(c) {
		return true
	}
	q, f := c.request, c.request.read(r)
	fits = f.err != link.ErrOutOfStep //nolint:errorlint // no Unwrap of a user's error may run under the mutex
	if q.of != nil {
		settles := r.Err == nil && fits && r.Settles(time.Duration(q.of.longest.Load()))
		c.node.change(q.of, func(claim *claim) {
			if v := claim.done(q.does, c.number, f.vote, r.Lost || !fits, settles); v != f.vote {
				f = bare[v]
			}
		})
	}
	if f.vote == granted && q.Writes && !r.Confirmed {
		f = unconfirmed
	}
	c.castLocked(f)
	return fits
}

var (
	unconfirmed = failure(errors.New("written, but not confirmed by its replicas in time"))
	tooUnsure   = failure(errors.New("too many keys may be left on it: they are released when it answers"))
	tokenInUse  = failure(errors.New("has not answered an earlier acquire under this token"))
)

// castLocked has the vote counted, if anybody does. The first one stands.
func (c *command) castLocked(f *finding) {
	to := c.count
	if to == nil || c.found != nil {
		return
	}
	c.found = f
	to.tally.add(f.vote)
	if each := to.each; each != nil {
		c.node.mu.AfterUnlock(func() { each(c.node.index, f.vote) })
	}
	if to.enough != nil && to.enough(to.tally) {
		to.enough, to.decisive = nil, to.tally
		c.node.mu.AfterUnlock(to.then)
	}
}

// close ends the connections, behind what was sent on them.
func (n *node) close() {
	n.link.Close()
	if n.sentinel != nil {
		n.sentinel.close()
	}
}

// channel is where the node publishes the releases of key; see release.lua.
func (n *node) channel(key string) string { return "redlock:released:" + n.db + ":" + key }

// sendTextLocked sends a script again, in full, to a node that did not know its digest,
// and reports whether it did. That must not undo a later command for the same token.
func (n *node) sendTextLocked(c *command) bool {
	q := c.request
	outdated := q.of != nil && q.does != confirms &&
		(c.number != q.of.claims[n.index].last || q.does == releases && n.usedAgain(q.of))
	if q.Text || outdated {
		return false
	}
	full := *q
	full.Text = true
	c.request = &full
	return n.link.SendLocked(c, link.Background) == nil
}

// blame makes err one that names the setting, where that alone can help.
func (n *node) blame(err error) error {
	switch {
	case link.HasCode(err, "NOPERM", "The user executing the script can't", "ACL failure in script"): // of old and new
		return configErrorf(n.path+".username",
			"expected a user with the rights that a lock needs, but %s refuses the command: %v", n.name, err)
	case link.HasCode(err, "NOAUTH", "WRONGPASS", "MOVED", "ASK", "unknown command"):
		return configErrorf(n.path, "expected a server that takes a lock's commands, but %s refuses one: %v", n.name, err)
	}
	return err
}

// send sends a command to this node alone, in the background.
func (n *node) send(c *command) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sendLocked(c, link.Background)
}

// sendLocked sends c, or casts its vote at once if the claim already decides it.
func (n *node) sendLocked(c *command, mode link.WriteMode) {
	if known := n.noteLocked(c); known != nil {
		c.castLocked(known)
	} else if err := n.link.SendLocked(c, mode); err != nil {
		c.Done(&link.Result{Err: err})
	}
}

// noteLocked enters c in its claim, or returns the vote of a command that is not to be sent.
func (n *node) noteLocked(c *command) (known *finding) {
	q := c.request
	if q.of == nil {
		return nil
	}
	switch ours := &q.of.claims[n.index]; q.does {
	case confirms:
		if q.ttl == persist && ours.phase != held { // a key that an earlier use of the token has left must expire
			return bare[refused]
		}
		return nil
	case acquires:
		if ours.over || n.unsure >= maxUnsure {
			return tooUnsure
		}
		if before := n.lastUse(q.of); before != nil && before.claims[n.index].phase == awaited {
			return tokenInUse
		}
		if n.takeOver(q.of); ours.phase != gone { // an earlier command may have left the key
			c.request = acquireRequest(q.of, q.ttl, true)
		}
	case releases:
		if ours.over = true; ours.phase == gone || ours.phase == awaited {
			if ours.deleted {
				return bare[granted]
			}
			return bare[refused]
		}
	}
	n.change(q.of, func(ours *claim) { c.number = ours.sent(q.does) })
	return nil
}

// adopt makes a claim on a key that was found there.
func (n *node) adopt(of *entry) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.takeOver(of)
	n.change(of, func(c *claim) { c.phase = held })
}

// forget leaves to expire what there may be of an entry. Unless evenGranted is set, a key
// that is granted now or later is still released. So is always one that an
// earlier lock with the same token may have left without expiry.
func (n *node) forget(of *entry, evenGranted bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch c := &of.claims[n.index]; {
	case c.phase == asked && !c.left && !evenGranted:
		c.phase = awaited
	case c.phase == held && evenGranted, c.phase != held && (!c.left || evenGranted && !c.endless):
		n.change(of, (*claim).drop)
	}
}

// A release that failed or was lost is repeated after a pause that doubles.
const (
	firstRepeat = 250 * time.Millisecond
	lastRepeat  = 2 * time.Second
)

// Tick repeats the releases that are owed, if it is time, and reports whether the node
// may still have a key of ours without our knowing. A key that has expired meanwhile
// needs none: the node has refused to delete it, or is down.
func (n *node) Tick(now time.Time) (unsure bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.unsure == 0 { // inCharge may still have many that are held
		n.pause = 0
		return false
	}
	repeat, owing := !now.Before(n.due), false
	for _, of := range n.inCharge {
		switch c := &of.claims[n.index]; {
		case c.phase != doubt:
		case c.over && of.expired(now) && !c.endless && (!c.late || !n.link.ConnectedLocked()):
			n.change(of, (*claim).drop)
		default:
			owing = true
			if repeat && !n.usedAgain(of) {
				again := releaseRequest(of.key, of.token.text(), n.db).about(of, 0)
				if n.link.SendLocked(&command{node: n, request: again, number: c.sent(releases)}, link.Background) != nil {
					c.phase, repeat = doubt, false
				}
			}
		}
	}
	switch {
	case !owing:
		n.pause = 0
	case repeat:
		n.pause = min(max(firstRepeat, 2*n.pause), lastRepeat)
		n.due = now.Add(n.pause)
	}
	return n.unsure > 0
}

// awaitSettled waits until no key of ours can be left on the node. It returns false if
// ctx ends first.
func (n *node) awaitSettled(ctx context.Context) bool {
	for n.Tick(time.Now()) {
		if !pause(5*time.Millisecond, ctx.Done(), nil, nil) {
			return false
		}
	}
	return true
}

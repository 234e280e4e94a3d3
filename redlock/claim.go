package redlock

// claim is what one lock may have left on one node. A release is owed while its phase
// is doubt: node.Tick repeats it. It knows nothing of connections: results come
// in the order in which the commands were sent, and so the last one decides.
//
//	          an acquire  a release      the last result
//	gone      asked
//	asked                 freeing        granted: held; refused, failed: gone; lost: doubt
//	awaited                              granted: doubt; refused, failed, lost: gone
//	held      asked       freeing        refused, when asked whether it is there: gone
//	doubt     asked       freeing
//	freeing   asked       freeing        answered: gone; failed, lost: doubt
//
// node.forget turns asked into awaited.
//
// A key may be taken again behind its own release. What an older command may have
// left is then the new one's, which is why an acquire that has failed leaves a
// doubt there was before.
type claim struct {
	last    uint16 // the number of the last command; it wraps around, as fewer are under way
	phase   phase
	left    bool // the last acquire may find a key that an earlier command has left
	late    bool // a command was lost, and may be executed yet
	deleted bool // a release has found the key, or may have
	over    bool // the lock has ended: nothing is taken for it any more
	endless bool // what an earlier use of the token has left may never expire
}

// phase is how far a claim has come.
type phase uint8

const (
	gone    phase = iota // nothing of ours is there, or can come
	asked                // an acquire was sent
	awaited              // the try has failed since, and only the answer tells whether the key is its own
	held                 // it was granted
	doubt                // nobody knows: a release is owed
	freeing              // a release was sent
)

// deed is what a command does to its claim.
type deed uint8

const (
	confirms deed = iota // asks whether the key is there, or keeps it for longer
	acquires
	releases
)

// sent notes a command, and returns its number.
func (c *claim) sent(does deed) uint16 {
	if does == acquires {
		c.left, c.phase, c.deleted = c.phase != gone, asked, false
	} else {
		c.phase = freeing
	}
	c.last++
	return c.last
}

// done takes the result of the command with this number: its vote, whether it was
// lost, and whether the answer settles all that was sent before; see
// link.Result.Settles. It returns the vote that counts.
func (c *claim) done(does deed, number uint16, v vote, lost, settles bool) vote {
	if does == confirms {
		if c.phase == held && v == refused {
			c.phase = gone
		} else if c.phase != held && v == granted { // the key may be on its way out
			return refused
		}
		return v
	}
	c.late = (c.late || lost) && !settles
	c.deleted = c.deleted || does == releases && (v == granted || lost)
	switch {
	case v != granted && (c.phase == awaited || does == acquires && !c.left && !c.late):
		c.phase = gone // a release behind it has nothing to do
	case number != c.last, c.phase == gone:
	case c.phase == asked && v == granted:
		c.phase, c.endless = held, false
	case c.phase == awaited, lost, c.late, v == failed && (does == releases || c.left):
		c.phase = doubt
	default:
		c.phase = gone
	}
	if does == releases && v == refused && c.deleted {
		return granted // by another release, whose answer was lost perhaps
	}
	return v
}

// drop leaves to expire what there may be, or to the next use of the token: no
// result matters any more.
func (c *claim) drop() {
	c.phase, c.over = gone, true
	c.last++
}

// unsure reports whether the node may have a key of ours without our knowing.
func (c *claim) unsure() bool { return c.phase != gone && c.phase != held }

package node

// A claim tracks whether one lock's key may exist on one node. It does no I/O.
//
// Sending an acquire or a release moves it to acquiring or releasing. Results arrive in the order
// in which the commands were sent, so the result of the last one decides:
//
//	state      Yes     No      error reply or not sent  outcome unknown
//	acquiring  held    absent  absent if it was before  unknown
//	releasing  absent  absent  unknown                  unknown
//
// The reply to an extend or a check moves a claim with no command in flight to held or absent.
// While an earlier command may still execute, unknown takes the place of absent.
//
// Nothing is released while the lock is live. After it has ended, a key that may remain is either
// pending, and its release is retried, or abandoned, and only the manager may release it.
type claim struct {
	confirmedIn uint32 // the last round in which the node has confirmed the key; see Op.Round
	seq         uint16 // numbers the acquires and releases; it wraps, as far fewer are in flight
	state       claimState
	ended       bool // the lock has ended, or the attempt has failed
	reusable    bool // someone else may use the token next, so a late release could delete their key
	existed     bool // the key may have existed before the last acquire
	inDoubt     bool // a command without a reply may still execute
	confirmed   bool // the node's last vote was that it has the key
	deleted     bool // a release has deleted the key, or may have
}

type claimState uint8

const (
	absent    claimState = iota // the key does not exist, and no command can still create it
	acquiring                   // an acquire is in flight
	held                        // the node has the key
	unknown                     // the node may have the key
	releasing                   // a release is in flight
)

// An outcome is what a claim needs to know about a result.
type outcome struct {
	vote    Vote
	unknown bool // the command may have executed, or may still execute
	settles bool // no earlier command can still take effect
}

// send records an acquire or a release, and returns its sequence number.
func (c *claim) send(kind opKind) uint16 {
	if kind == opRelease {
		c.state = releasing
	} else {
		c.existed = c.state != absent
		c.state = acquiring
	}
	c.seq++
	return c.seq
}

// apply updates the claim with the outcome of the command with the given sequence number.
func (c *claim) apply(kind opKind, seq uint16, o outcome) {
	if o.settles {
		c.inDoubt = false
	}
	switch {
	case kind.creates():
		c.applyAcquire(seq, o)
	case kind == opRelease:
		c.applyRelease(seq, o)
	default:
		c.applyObservation(o.vote)
	}
}

func (c *claim) applyAcquire(seq uint16, o outcome) {
	if o.unknown {
		c.inDoubt = true
	}
	mayExist := o.vote == Yes || c.inDoubt || o.vote == Failed && c.existed
	switch {
	case !mayExist:
		c.state = absent // even if a release follows, since that has nothing to delete
	case seq != c.seq: // a later command decides
	case o.vote == Yes:
		c.state = held
	default:
		c.state = unknown
	}
}

func (c *claim) applyRelease(seq uint16, o outcome) {
	if o.unknown {
		c.inDoubt = true
	}
	if o.vote == Yes || o.unknown {
		c.deleted = true
	}
	switch {
	case seq != c.seq: // a later command decides
	case c.state == absent: // the acquire before it was rejected
	case o.vote == Failed || c.inDoubt:
		c.state = unknown
	default:
		c.state = absent
	}
}

// applyObservation updates the claim with the node's answer to whether the key holds the token.
func (c *claim) applyObservation(vote Vote) {
	finished := c.ended && c.state == absent
	if finished || c.inFlight() || vote == Failed {
		return
	}
	switch {
	case vote == Yes:
		c.state = held
	case c.inDoubt:
		c.state = unknown
	default:
		c.state = absent
	}
}

// drop stops tracking the key, and ignores the results that are still to come.
func (c *claim) drop() {
	c.state = absent
	c.ended = true
	c.seq++
}

func (c *claim) inFlight() bool { return c.state == acquiring || c.state == releasing }

// givenUp reports whether the lock has ended before the node has replied to its acquire or release.
func (c *claim) givenUp() bool { return c.ended && c.inFlight() }

// leftover reports whether the key may have outlived its lock.
func (c *claim) leftover() bool { return c.ended && (c.state == held || c.state == unknown) }

// pending reports whether a release must be retried.
func (c *claim) pending() bool { return c.leftover() && !c.reusable }

// abandoned reports whether the key may remain, but a retry could delete someone else's.
func (c *claim) abandoned() bool { return c.leftover() && c.reusable }

// unsettled reports whether the node still has work to do for the claim.
func (c *claim) unsettled() bool { return c.inFlight() || c.pending() }

package redlock

import (
	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// A lock on a bare majority tolerates no failure, so a valid lock is repaired: its key is set on
// the nodes that lack it. A repaired node counts from the next round on.

// allowsRepair reports whether repair may follow a round. One that was not won allows it if a
// majority replied, the lock was not found lost, and no node has lost a key that it had confirmed
// since the last won round. After such a loss, someone else may have held the lock. The
// round has waited for the other nodes, and dialed those that were down; see reopenLocked in package vote.
func allowsRepair(l *Lock, t vote.Tally) bool {
	return t.Won() || t.Divided() && t.Decided() && !t.Premature && isIntact(l)
}

func isIntact(l *Lock) bool { return !l.record.LostKeySince(l.lease.lastWonRound()) }

// repairAfter repairs the nodes that lacked the key in round r, including those that reply later.
func (m *Manager) repairAfter(l *Lock, r *vote.Round) {
	r.Observe(func(i int, result *node.Result) {
		n := m.quorum.Nodes[i]
		switch {
		case result.Vote == node.No, result.Discovered: // a discovered key may have another fencing token
			m.repair(l, n, r.Op.Round)
			m.renewSoonFor(l, n) // the next round shows whether the repair succeeded
		case result.Unreachable: // it may have restarted, and have returned during the round
			m.renewSoonFor(l, n)
		case result.Vote == node.Failed && !n.Holds(l.record):
			m.renewSoonFor(l, n)
		case r.Tally().Yes == len(m.quorum.Nodes):
			l.lease.resetRepairDelay()
		}
	})
}

// repair sets the key on a node for the lock's remaining time, after the given round. It does nothing if a loss has
// become known since that round allowed it, which can happen before a node's late reply, or through it.
func (m *Manager) repair(l *Lock, n *node.Node, round uint32) {
	left := l.Remaining()
	if left == 0 || !isIntact(l) {
		return
	}
	ttl := l.lease.ttl // for a lock without expiry; the next renewal removes it
	if !l.record.NoExpiry {
		ttl = m.cfg.ttlFor(left)
	}
	op := node.Repair(l.record, ttl)
	op.Round = round
	n.Post(op)
}

// renewSoonFor brings the next renewal forward for a node that may lack the key. If the node is not
// connected, that happens when it returns.
func (m *Manager) renewSoonFor(l *Lock, n *node.Node) {
	if l.lease.autoRenew && n.Connected() {
		m.scheduler.hasten(l, l.lease.repairDelay())
	}
}

// repairAfterAcquire repairs the nodes that differ from a lock that has won round r, including
// those that reply later.
func (m *Manager) repairAfterAcquire(l *Lock, r *vote.Round) {
	if len(m.quorum.Nodes) > 1 {
		r.Observe(func(i int, result *node.Result) { m.repairNew(l, m.quorum.Nodes[i], result) })
	}
}

// repairNew repairs a node whose vote on a new lock differed from the majority's.
func (m *Manager) repairNew(l *Lock, n *node.Node, result *node.Result) {
	// An earlier use of the token has left this key, or the node was sent no acquire.
	if result.SameToken || result.InGrace() {
		m.repair(l, n, 0)
	}
	if result.Vote != node.Yes {
		m.renewSoonFor(l, n)
	} else if result.Fence != l.Fence() {
		n.Post(node.SetFence(l.record, result.Fence))
	}
}

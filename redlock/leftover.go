package redlock

import (
	"context"
	"time"
	"weak"

	"github.com/redlock-go/redlock/internal/node"
)

// A release compares only the token. With a reusable token, one that the caller chose, a late
// release could therefore delete the key of the token's next user. Such a release is sent once,
// and only to nodes that are known to have the key. This file deals with the other nodes.

// locateKeys checks the nodes that may have the key, so that it can be released where it exists.
func (m *Manager) locateKeys(ctx context.Context, l *Lock) {
	if !m.quorum.any(func(n *node.Node) bool { return n.MayHold(l.entry) && !n.Holds(l.entry) }) {
		return
	}
	timeout := m.cfg.timeouts(l.lease.ttl)
	if !l.entry.NoExpiry {
		timeout = timeout.atMost(time.Until(l.Until()) / 2)
	}
	m.quorum.send(node.Check(l.entry)).waitAtLeastBriefly(ctx, timeout, tally.complete)
}

// verifyRelease checks the nodes whose reply to a release was lost, and returns the corrected votes.
func (m *Manager) verifyRelease(ctx context.Context, l *Lock, release *round) *round {
	checks := m.quorum.run(ctx, m.quorum.holderCalls, node.Check(l.entry), m.cfg.timeouts(l.lease.ttl), tally.complete)
	stillThere := checks.votes()
	corrected := newRound(m.quorum)
	for i, result := range release.votes() {
		if result.InDoubt && stillThere[i].Vote == node.No {
			result = &node.Result{Vote: node.Yes}
		}
		corrected.Receive(i, result)
	}
	return corrected
}

// abandon gives up the keys of a reusable token without releasing them.
func (m *Manager) abandon(l *Lock) {
	for _, n := range m.quorum.nodes {
		n.Abandon(l.entry)
	}
	m.collectLeftovers(l)
}

// holderMayNeedOurKeys reports whether a failed attempt may have met a holder with the same token
// that has lost a node. That holder's repair takes the attempt's keys for its own.
func holderMayNeedOurKeys(v votes) bool {
	t := v.tally()
	sameToken := v.count(func(r *node.Result) bool { return r.SameToken })
	quorum := majority(t.total)
	return sameToken > 0 && sameToken < quorum && sameToken+t.failed+t.pending() >= quorum
}

// minCollectInterval is longer than an attempt waits for its votes by default.
const minCollectInterval = 2500 * time.Millisecond

// collectLeftovers starts a task that removes abandoned keys which provably have no holder. Each
// would otherwise cost the resource a node until it expires, or forever.
func (m *Manager) collectLeftovers(l *Lock) {
	if l.entry.Reusable() && m.quorum.any(func(n *node.Node) bool { return n.MayHold(l.entry) }) {
		c := &collector{m: m, lock: l, interval: minCollectInterval + m.cfg.NodeTimeout}
		c.start(c.interval)
	}
}

// A collector removes the abandoned keys of one lock. A key has no holder if it is too old to belong
// to an attempt in progress, and no majority has its token.
type collector struct {
	m        *Manager
	lock     *Lock
	interval time.Duration

	previous   votes // what the last pass read
	previousAt time.Time
}

// start starts a task that makes passes, the first after delay, while a key may remain.
func (c *collector) start(delay time.Duration) {
	m, entry := c.m, c.lock.entry
	mayHold := func(n *node.Node) bool { return n.MayHold(entry) && !n.ClientClosed() }
	reachable := func(n *node.Node) bool { return mayHold(n) && n.Connected() }
	m.tasks.Go(func() error {
		for ; m.quorum.sleep(m.ctx, delay, nil) && m.quorum.any(mayHold) && !entry.Expired(time.Now()); delay = c.interval {
			if m.quorum.any(reachable) && c.pass().won() {
				c.park()
				break
			}
		}
		return nil
	})
}

// park waits for the next pass without keeping the manager alive. It is for keys on a majority,
// which only someone else can remove, and which may never expire.
func (c *collector) park() {
	c.m.parked.Store(c, nil)
	self := weak.Make(c)
	time.AfterFunc(c.interval, func() {
		if c := self.Value(); c != nil && c.m.calls.enter() {
			defer c.m.calls.leave()
			c.m.parked.Delete(c)
			c.start(0)
		}
	})
}

// pass removes the keys that have no holder, and returns the votes on whether the nodes have the token.
func (c *collector) pass() tally {
	m, l := c.m, c.lock
	start := time.Now()
	keys := m.read(m.ctx, l.entry.Key)
	var old []*node.Node
	for i, key := range keys {
		if key.Holds(l.Token()) && c.isOld(i, key) {
			old = append(old, m.quorum.nodes[i])
		}
	}
	// A key is released only where the check has found it. Waiting for any other node would give the
	// token's next user time to adopt the keys.
	found := func(t tally) bool { return t.complete() || t.decided() && t.yes >= len(old) }
	checks := m.quorum.run(m.ctx, m.quorum.newCalls, node.Check(l.entry), m.cfg.timeouts(m.cfg.TTL), found)
	if checks.count().rejected() {
		for _, n := range old {
			n.Post(m.releaseOp(l))
		}
	}
	c.previous = keys
	c.previousAt = start
	return checks.count()
}

// isOld reports whether the key on node i has lost its expiry, which happens only after a win, or
// has not been written since the last pass.
func (c *collector) isOld(i int, key *node.Result) bool {
	if key.TTL < 0 {
		return true
	}
	if c.previous == nil || !c.previous[i].Holds(key.Token) {
		return false
	}
	aged := c.previous[i].TTL - key.TTL
	tolerance := c.interval / 20
	return aged >= c.interval-tolerance && aged <= time.Since(c.previousAt)+tolerance
}

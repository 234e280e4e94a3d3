package redlock

import (
	"cmp"
	"time"
)

const (
	maxMajorityWait  = 2 * time.Second
	minStragglerWait = 25 * time.Millisecond
	maxStragglerWait = 250 * time.Millisecond
	maxReplicaWait   = 500 * time.Millisecond
)

// timeouts bound a round. They do not affect safety, because validity counts from before the
// request is sent. Nor do they delay a successful call, which returns with the deciding vote.
type timeouts struct {
	majority  time.Duration // from the start, until a majority has replied
	deciding  time.Duration // from the start, for the nodes that would decide the round after that
	straggler time.Duration // the least for any node after that, but not beyond majority

	outlastCancel bool // the nodes get maxStragglerWait even if ctx is done or the manager is closing
}

// fixedTimeout returns timeouts that give every node the same time.
func fixedTimeout(d time.Duration) timeouts { return timeouts{majority: d, deciding: d, straggler: d} }

// timeouts returns the timeouts for a lock with the given TTL.
func (c *Config) timeouts(ttl time.Duration) timeouts {
	straggler := min(max(ttl/20, minStragglerWait), maxStragglerWait)
	majority := cmp.Or(c.NodeTimeout, max(min(ttl/2, maxMajorityWait), straggler))
	return timeouts{majority: majority, deciding: majority, straggler: cmp.Or(c.NodeTimeout, straggler)}
}

func (t timeouts) atMost(limit time.Duration) timeouts {
	limit = max(limit, minRoundTrip)
	t.majority = min(t.majority, limit)
	t.deciding = min(t.deciding, limit)
	t.straggler = min(t.straggler, limit)
	return t
}

// releaseTimeouts returns the timeouts for releasing l.
func (m *Manager) releaseTimeouts(l *Lock) timeouts {
	t := m.cfg.timeouts(l.lease.ttl)
	t.outlastCancel = true
	return t
}

// timeoutsFor returns the timeouts for ttl, limited to the remaining validity of l. Half of that
// is kept for repairing the lock if the nodes that would decide the round stay silent.
func (m *Manager) timeoutsFor(l *Lock, ttl time.Duration) timeouts {
	left, _ := l.lease.remaining()
	t := m.cfg.timeouts(ttl).atMost(left)
	t.deciding = min(t.deciding, left/2)
	return t
}

// replicaTimeout returns the timeout of WAIT. A write may have to wait for the previous WAIT and
// for its own, and its caller should still learn the cause before it times out.
func (c *Config) replicaTimeout() time.Duration {
	return cmp.Or(c.NodeTimeout*3/4, min(c.timeouts(c.TTL).majority*3/8, maxReplicaWait))
}

package redlock

import (
	"cmp"
	"time"

	"github.com/redlock-go/redlock/internal/settings"
	"github.com/redlock-go/redlock/internal/vote"
)

// This file derives the timeouts of calls and connections from the settings. Package vote applies those
// of a round, and the transports those of a connection.

const (
	defaultConnectTimeout = settings.DefaultConnectTimeout
	maxReplicaWait        = 500 * time.Millisecond
	maxAdvisoryWait       = time.Second

	// maxNodeTimeout replaces a longer NodeTimeout, whose sums and multiples could overflow.
	maxNodeTimeout = 10 * 365 * 24 * time.Hour

	// scanPingTimeout is how long a node may take to reply before it is scanned or visited.
	scanPingTimeout = 2 * time.Second

	// maxOutageTime is how long attempts without a quorum may take before Lock gives up, however few they are.
	maxOutageTime = 2 * time.Second
)

// timeouts returns the timeouts of a round for a lock with the given TTL.
func (c *Config) timeouts(ttl time.Duration) vote.Timeouts {
	return vote.TimeoutsFor(ttl, c.NodeTimeout)
}

// timeoutsFor returns the timeouts for ttl, limited to the remaining validity of l. Half of that
// is kept for repairing the lock if the nodes that would decide the round stay silent.
func (m *Manager) timeoutsFor(l *Lock, ttl time.Duration) vote.Timeouts {
	left, _ := l.lease.remaining()
	t := m.cfg.timeouts(ttl).AtMost(left)
	t.Deciding = min(t.Deciding, left/2)
	return t
}

// releaseTimeouts returns the timeouts for releasing l.
func (m *Manager) releaseTimeouts(l *Lock) vote.Timeouts {
	t := m.cfg.timeouts(l.lease.ttl)
	t.OutlastCancel = true
	return t
}

// advisoryTimeouts returns the timeouts for an operation that no lock depends on.
func (m *Manager) advisoryTimeouts() vote.Timeouts {
	return m.cfg.timeouts(m.cfg.TTL).AtMost(maxAdvisoryWait)
}

// reconnectTimeout returns how long a call waits for new connections. An explicit NodeTimeout bounds
// the whole round, and so leaves no time for that.
func (c *Config) reconnectTimeout() (longest time.Duration) {
	if c.NodeTimeout > 0 {
		return 0
	}
	for _, n := range c.Nodes {
		longest = max(longest, cmp.Or(n.ConnectTimeout, defaultConnectTimeout))
	}
	return longest
}

// replicaTimeout returns the timeout of WAIT. A write may have to wait for the previous WAIT and
// for its own, and its caller should still learn the cause before it times out.
func (c *Config) replicaTimeout() time.Duration {
	return cmp.Or(c.NodeTimeout*3/4, min(c.timeouts(c.TTL).Majority*3/8, maxReplicaWait))
}

// replyTimeout returns the silence after which a transport gives up a connection.
func (c *Config) replyTimeout() time.Duration { return max(time.Second, 4*c.NodeTimeout) }

// lookupWait returns how long a transport may wait for a check of where a node's address leads.
func (c *Config) lookupWait() time.Duration {
	return min(c.timeouts(c.TTL).Majority/2, vote.MaxStragglerWait)
}

package vote

import (
	"cmp"
	"time"
)

const (
	maxMajorityWait  = 2 * time.Second
	minStragglerWait = 25 * time.Millisecond

	// MaxStragglerWait is the longest default wait for the other nodes once a majority has replied.
	MaxStragglerWait = 250 * time.Millisecond

	// MinRoundTrip is the smallest unit for delays that scale with the round-trip time.
	MinRoundTrip = 100 * time.Microsecond
)

// Timeouts bound a round. They do not affect safety, because validity counts from before the
// request is sent. Nor do they delay a successful call, which returns with the deciding vote.
type Timeouts struct {
	Majority  time.Duration // from the start, until a majority has replied
	Deciding  time.Duration // from the start, for the nodes that would decide the round after that
	Straggler time.Duration // the least for any node after that, but not beyond Majority

	OutlastCancel bool // the nodes get MaxStragglerWait even if ctx is done or the manager is closing
}

// FixedTimeout returns timeouts that give every node the same time.
func FixedTimeout(d time.Duration) Timeouts { return Timeouts{Majority: d, Deciding: d, Straggler: d} }

// TimeoutsFor returns the timeouts for a lock with the given TTL. nodeTimeout replaces them all, unless it is 0.
func TimeoutsFor(ttl, nodeTimeout time.Duration) Timeouts {
	straggler := min(max(ttl/20, minStragglerWait), MaxStragglerWait)
	majority := cmp.Or(nodeTimeout, max(min(ttl/2, maxMajorityWait), straggler))
	return Timeouts{Majority: majority, Deciding: majority, Straggler: cmp.Or(nodeTimeout, straggler)}
}

// AtMost returns timeouts of which none exceeds limit.
func (t Timeouts) AtMost(limit time.Duration) Timeouts {
	limit = max(limit, MinRoundTrip)
	t.Majority = min(t.Majority, limit)
	t.Deciding = min(t.Deciding, limit)
	t.Straggler = min(t.Straggler, limit)
	return t
}

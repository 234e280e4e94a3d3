package redlock

import (
	"math"
	"time"
)

// driftFloor covers the millisecond precision of key expiry. The reference implementation of
// Redlock adds the same amount.
const driftFloor = 2 * time.Millisecond

// drift returns the clock drift allowance for ttl: how much earlier a key expires on a node whose
// clock runs fast by factor. It is rounded up.
func drift(ttl time.Duration, factor float64) time.Duration {
	return time.Duration(math.Ceil(float64(ttl)*factor)) + driftFloor
}

// validity returns how long the holder may rely on a key with the given TTL.
func validity(ttl time.Duration, factor float64, margin time.Duration) time.Duration {
	return ttl - drift(ttl, factor) - margin
}

// ttlFor is the inverse of validity, rounded up.
func ttlFor(validity time.Duration, factor float64, margin time.Duration) time.Duration {
	return wholeMilliseconds(time.Duration(math.Ceil(float64(validity+driftFloor+margin) / (1 - factor))))
}

func (c *Config) validity(ttl time.Duration) time.Duration {
	return validity(ttl, c.DriftFactor, c.Margin)
}

func (c *Config) ttlFor(validity time.Duration) time.Duration {
	return ttlFor(validity, c.DriftFactor, c.Margin)
}

// wholeMilliseconds rounds d up, so that the validity is computed from the TTL that is actually sent.
func wholeMilliseconds(d time.Duration) time.Duration {
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

// The monotonic clock stops while a machine is suspended, and the wall clock can be set back. For a lock, the
// time that has passed is therefore whatever the clock that shows more says. The functions below apply that rule.
// Sub, Before and After of time.Time read only the monotonic clock, which suits the timeouts of the network.

// passed returns the time from start until now.
func passed(start, now time.Time) time.Duration {
	return max(now.Sub(start), now.Round(0).Sub(start.Round(0)))
}

// remaining returns the time from now until t, or 0.
func remaining(now, t time.Time) time.Duration {
	return max(0, min(t.Sub(now), t.Round(0).Sub(now.Round(0))))
}

// before reports whether now is before t by both clocks.
func before(now, t time.Time) bool { return remaining(now, t) > 0 }

// outlasts reports whether more time remains until t than until u. The clocks can disagree on which is later.
func outlasts(now, t, u time.Time) bool { return remaining(now, t) > remaining(now, u) }

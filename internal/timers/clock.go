package timers

import "time"

// A clock is a monotonic clock that also counts the time for which the machine was suspended. The runtime's
// clock stops meanwhile, so that time shows only as a jump of the wall clock.
type clock struct {
	start     time.Time
	wallStart time.Time     // start without its monotonic reading, moved by every jump of the wall clock
	skipped   time.Duration // the sum of the jumps ahead
}

func newClock() clock {
	now := time.Now()
	return clock{start: now, wallStart: now.Round(0)}
}

// now returns the time since the start. It lacks any jump since the last call of catchUp.
func (c *clock) now() time.Duration { return time.Since(c.start) + c.skipped }

// catchUp advances the clock by as much as the wall clock has jumped ahead. It never sets it back.
func (c *clock) catchUp() {
	now := time.Now()
	jump := now.Sub(c.wallStart) - now.Sub(c.start)
	c.wallStart = c.wallStart.Add(jump)
	c.skipped += max(jump, 0)
}

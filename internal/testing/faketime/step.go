package faketime

import (
	"testing"
	"time"
	"unsafe"
)

// StepWallClock has the effect on stored times of a wall clock that jumps by d, as it does when a machine has slept.
// A test cannot set the clock, so it moves their wall readings the other way. It works only outside a bubble,
// whose times have no monotonic reading.
func StepWallClock(t testing.TB, d time.Duration, stored ...*time.Time) {
	t.Helper()
	for _, old := range stored {
		moved := old.Add(-d)
		(*[2]int64)(unsafe.Pointer(&moved))[1] += int64(d) //nolint:gosec // the second word is the monotonic reading
		if moved.Sub(*old) != 0 || old.Round(0).Sub(moved.Round(0)) != d {
			t.Fatalf("cannot move the wall clock alone in %v", *old)
		}
		*old = moved
	}
}

// Package faketime lets time pass in a [synctest] bubble, where that takes no real time. It also imitates a
// step of the wall clock.
package faketime

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// Advance moves the bubble's clock by d, and waits until all other goroutines are blocked. Only one
// goroutine at a time may call it.
func Advance(d time.Duration) {
	Sleep(d)
	synctest.Wait()
}

// Sleep blocks the calling goroutine for d. The linter forbids [time.Sleep], which could be in real time.
func Sleep(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // it is only called in bubbles
}

// WaitsForPool is for a test in which a go-redis client waits for a connection. go-redis shares the timers
// for that across bubbles, which crashes. The test must not be parallel.
func WaitsForPool(t testing.TB) {
	emptyPools := func() {
		runtime.GC()
		runtime.GC() // pools are emptied in two steps
	}
	emptyPools()
	t.Cleanup(emptyPools)
}

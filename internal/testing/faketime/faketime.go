// Package faketime lets time pass in a [synctest] bubble, where that takes no real time.
package faketime

import (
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

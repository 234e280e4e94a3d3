package node

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A node with too many pending releases rejects acquires until one of them is settled. Through the
// manager's methods, this would take thousands of locks.
func TestTracker_Limit(t *testing.T) {
	tracker := newReleaseTracker(0)
	record := func() *Record { return NewRecord("a", NewToken(new("")), 1, false) }
	acquire := func() *Result { return tracker.begin(&Call{Op: new(Acquire(record(), 1)), kind: opSet}) }
	var last *Record
	for range maxUnsettled {
		last = record()
		tracker.update(last, func(c *claim) {
			c.state = unknown
			c.ended = true
		})
	}
	require.Equal(t, "acquire at the limit", acquire(), tooManyPending)
	tracker.update(last, (*claim).drop)
	require.Equal(t, "acquire below the limit", acquire(), nil)
}

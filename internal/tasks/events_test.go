package tasks

import (
	"slices"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Events run in order. Behind a blocked one, only those from AddUnlessFull are dropped.
func TestEvents_Full(t *testing.T) {
	var running sync.WaitGroup
	events := NewEvents(&running)
	unblock := make(chan struct{})
	events.Add(func() { <-unblock })
	var ran []int
	for i := range 2 * maxQueuedEvents {
		events.AddUnlessFull(func() { ran = append(ran, i) })
	}
	events.Add(func() { ran = append(ran, 2*maxQueuedEvents) })
	close(unblock)
	running.Wait()
	require.Equal(t, "events that ran", len(ran), maxQueuedEvents)
	require.Equal(t, "they ran in order", slices.IsSorted(ran), true)
	require.Equal(t, "the last event", ran[len(ran)-1], 2*maxQueuedEvents)
}

package tasks

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Drain waits for the calls in progress and for those that they start. Later calls are refused.
func TestCalls_Drain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := NewCalls()
		require.Equal(t, "Enter before Drain", calls.Enter(), true)
		var drained atomic.Bool
		go func() {
			calls.Drain()
			drained.Store(true)
		}()
		synctest.Wait()
		require.Equal(t, "Enter during Drain", calls.Enter(), true)
		calls.Leave()
		synctest.Wait()
		require.Equal(t, "drained with a call in progress", drained.Load(), false)
		calls.Leave()
		synctest.Wait()
		require.Equal(t, "drained", drained.Load(), true)
		require.Equal(t, "Enter after Drain", calls.Enter(), false)
	})
}

package bench

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Failed attempts are counted, and are not part of the latencies.
func TestTurn_FailedAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		cycle := func(context.Context, string) error {
			attempts++
			if attempts <= 3 {
				return errors.New("failed")
			}
			time.Sleep(time.Duration(attempts) * time.Millisecond)
			return nil
		}
		turn := Contestant{Cycle: cycle}.For(t, 1, 22*time.Millisecond)
		require.Equal(t, "Failed", turn.Failed, 3)
		require.Equal(t, "the number of latencies", len(turn.Latencies), 4)
		require.Equal(t, "Median", turn.Median(), 6*time.Millisecond)
	})
}

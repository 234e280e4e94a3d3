package bench

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Cycles that start at random overlap, and each is timed from its own start, with a context that can be canceled.
func TestTurn_AtRandom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 10 * time.Millisecond // ten times the mean gap
		cycle := func(ctx context.Context, _ string) error {
			if ctx.Done() == nil {
				t.Error("the context cannot be canceled")
			}
			time.Sleep(took)
			return nil
		}
		turn := Contestant{Cycle: cycle}.AtRandom(t, 1000, time.Second, 1)
		require.Between(t, "PerSecond", turn.PerSecond(), 900, 1100)
		require.Equal(t, "the shortest latency", turn.Latencies[0], took)
		require.Equal(t, "the longest latency", turn.Latencies[len(turn.Latencies)-1], took)
	})
}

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

package gocronredlock

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A waiting trigger that finds neither an owner nor a mark runs, unless it has slept for so long that the mark
// of the owner's run may have expired. The test runs in real time, because fake time has only one clock.
func TestTrigger_ClockStep(t *testing.T) {
	t.Parallel()
	const ttl = time.Hour
	for name, c := range map[string]struct {
		step time.Duration
		want error
	}{
		"long sleep":  {2 * ttl, redlock.ErrTaken},
		"short sleep": {ttl / 2, nil},
		"set back":    {-2 * ttl, nil},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := redlocktest.New(t, 1).Nodes()
			nodes[0].ConnectTimeout = require.Deadline
			m, err := redlock.New(redlock.Config{Nodes: nodes, TTL: ttl, NodeTimeout: require.Deadline})
			require.NoError(t, err)
			defer m.Close(t.Context())
			g := gate{ownership: newOwnership(m, "job", nil), mark: newMark(m, "job"), history: &history{}}
			waiting := g.history.begin("standby")
			waiting.ttl = ttl
			waiting.polledAt = time.Now()

			faketime.StepWallClock(t, c.step, &waiting.polledAt)
			require.ErrorIs(t, g.admit(t.Context(), waiting), c.want)
		})
	}
}

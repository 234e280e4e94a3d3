package bench

import (
	"fmt"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A handoff counts only if a caller of another process was already waiting.
func TestContest_HandOffs(t *testing.T) {
	c := Contest{Processes: [][][]Holding{
		{{{0, 10, 20}, {61, 70, 80}}, {{5, 40, 50}}},
		{{{15, 25, 30}}, {{65, 85, 90}}},
	}}
	require.NoError(t, c.overlap())
	// They last from 20 to 25, from 30 to 40 and from 80 to 85. Nobody waits at 50.
	require.Equal(t, "HandOffs", fmt.Sprintf("%d", c.HandOffs()), "[5 10 5]")
}

// Two holders at once are detected.
func TestContest_Overlap(t *testing.T) {
	c := Contest{Processes: [][][]Holding{{{{0, 10, 20}}}, {{{0, 19, 30}}}}}
	require.ErrorContains(t, c.overlap(), "at once")
}

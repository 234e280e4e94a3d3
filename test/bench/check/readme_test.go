package check

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/bench"
)

// minOfPublished is the part of a published speedup that a run must reach.
const minOfPublished = 0.8

// The speedups in the README hold, on a machine like the one that docs/benchmarks.md describes.
func BenchmarkREADME(b *testing.B) {
	columns := []string{"Callers", "Lock/unlock cycles per second", "Speedup over redsync", "Speedup over rueidislock"}
	for _, row := range pages.Rows(b, "../../..", columns...) {
		b.Run(row[0], func(b *testing.B) {
			callers := int(number(b, row[0]))
			q := bench.Start(b, callers)
			rounds := bench.Rounds{Callers: callers, N: 9, Turn: time.Second}
			turns := rounds.Alternate(b, q.Redlock(), q.Redsync(), q.RedsyncFailFast(), q.Rueidislock(b))
			speedup := func(peer int) float64 { return medianRatio(throughputs(turns[0]), throughputs(turns[peer])) }

			overRedsync := min(speedup(1), speedup(2)) // in its faster mode
			atLeast(b, fmt.Sprintf("%d callers / redsync", callers), overRedsync, minOfPublished*number(b, row[2]))
			atLeast(b, fmt.Sprintf("%d callers / rueidislock", callers), speedup(3), minOfPublished*number(b, row[3]))
		})
	}
}

func throughputs(turns bench.Turns) (perSecond []float64) {
	for _, turn := range turns {
		perSecond = append(perSecond, turn.PerSecond())
	}
	return perSecond
}

func number(b *testing.B, cell string) float64 {
	b.Helper()
	n, err := strconv.ParseFloat(cell, 64)
	require.NoError(b, err)
	return n
}

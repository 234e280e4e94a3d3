package check

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

// minOfPublished is the part of a published speedup that a run must reach.
const minOfPublished = 0.8

// The speedups that follow from docs/benchmarks.md, and so from the README's chart, hold on a machine like its own.
func BenchmarkREADME(b *testing.B) {
	for _, callers := range bench.PublishedCallers {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			published := func(library string) float64 { return bench.PublishedThroughput(b, "../../..", library, callers) }
			wanted := func(peer string) float64 { return minOfPublished * published("redlock") / published(peer) }
			q := bench.Start(b, callers)
			rounds := bench.Rounds{Callers: callers, N: 9, Turn: time.Second}
			turns := rounds.Alternate(b, q.Redlock(), q.Redsync(), q.RedsyncFailFast(), q.Rueidislock(b))
			speedup := func(peer int) float64 { return medianRatio(throughputs(turns[0]), throughputs(turns[peer])) }

			overRedsync := min(speedup(1), speedup(2)) // in its faster mode
			atLeast(b, fmt.Sprintf("%d callers / redsync", callers), overRedsync, wanted("redsync"))
			atLeast(b, fmt.Sprintf("%d callers / rueidislock", callers), speedup(3), wanted("rueidislock"))
		})
	}
}

func throughputs(turns bench.Turns) (perSecond []float64) {
	for _, turn := range turns {
		perSecond = append(perSecond, turn.PerSecond())
	}
	return perSecond
}

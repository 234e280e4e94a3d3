package check

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

// minOfPublished is the part of a published speedup that a run must reach.
const minOfPublished = 0.8

// The speedups that follow from docs/benchmarks.md, and so from the README's chart, hold on a machine like its own.
func BenchmarkREADME(b *testing.B) {
	for _, nodes := range bench.PublishedNodes {
		for _, callers := range bench.PublishedCallers {
			b.Run(fmt.Sprint(nodes, "/", callers), func(b *testing.B) { checkSpeedups(b, nodes, callers) })
		}
	}
}

// checkSpeedups compares this library, in both forms, with the fastest peer.
func checkSpeedups(b *testing.B, nodes, callers int) {
	published := bench.Speedups(bench.PublishedThroughput(b, "../../..", nodes, callers))

	q := bench.SetUp{Nodes: nodes}.Start(b, callers)
	turns := bench.Rounds{Callers: callers, N: 9, Turn: 500 * time.Millisecond}.Compare(b, q.Contestants(b)...)
	peer := slices.MaxFunc(turns[bench.Forms:], func(x, y bench.Turns) int {
		return cmp.Compare(x.PerSecond(), y.PerSecond())
	})

	for i, ours := range turns[:bench.Forms] {
		what := fmt.Sprintf("%d servers, %d callers: %s / %s", nodes, callers, ours.Name(), peer.Name())
		speedup := medianRatio(throughputs(ours), throughputs(peer))
		atLeast(b, what, speedup, minOfPublished*published[i])
	}
}

func throughputs(turns bench.Turns) (perSecond []float64) {
	for _, turn := range turns {
		perSecond = append(perSecond, turn.PerSecond())
	}
	return perSecond
}

package bench_test

import (
	"fmt"
	"testing"

	"github.com/redlock-go/redlock/test/bench"
)

// BenchmarkLockUnlock is a lock and its unlock by each contestant. It suits -cpuprofile.
func BenchmarkLockUnlock(b *testing.B) {
	for _, nodes := range bench.PublishedNodes {
		for _, callers := range bench.PublishedCallers {
			b.Run(fmt.Sprintf("nodes=%d/callers=%d", nodes, callers), func(b *testing.B) {
				for _, c := range (bench.SetUp{Nodes: nodes}).Start(b, callers).Contestants(b) {
					b.Run(c.Name, func(b *testing.B) { reportCycles(b, c, callers) })
				}
			})
		}
	}
}

func reportCycles(b *testing.B, c bench.Contestant, callers int) {
	b.Helper()
	b.ReportAllocs()
	turn := c.Times(b, callers)
	b.ReportMetric(turn.PerSecond(), "cycles/s")
	b.ReportMetric(float64(turn.Median().Microseconds()), "p50-us")
	b.ReportMetric(float64(turn.Failed), "failed")
}

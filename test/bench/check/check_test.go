// Package check compares the library's speed with the README and with the previous release.
// `make bench-check` runs it. Its checks are benchmarks, so that no run of the tests includes them.
//
// Each figure is a ratio of throughputs that are measured on the same servers in alternating
// rounds. It is the median over the rounds, so a short disturbance does not change it.
package check

import (
	"fmt"
	"testing"

	"github.com/redlock-go/redlock/test/bench"
)

// medianRatio returns the median of ours[i] / theirs[i].
func medianRatio(ours, theirs []float64) float64 {
	ratios := make([]float64, len(ours))
	for i := range ours {
		ratios[i] = ours[i] / theirs[i]
	}
	return bench.Median(ratios)
}

// atLeast prints a ratio with its bound, and fails the benchmark if it is missed.
func atLeast(b *testing.B, what string, ratio, bound float64) {
	b.Helper()
	fmt.Printf("%-66s %5.2f, at least %.2f\n", what, ratio, bound)
	if met := ratio >= bound; !met { // also for NaN
		b.Errorf("%s = %.2f, want at least %.2f", what, ratio, bound)
	}
}

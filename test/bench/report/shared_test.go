package report

import (
	_ "embed"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

//go:embed shared.tmpl
var sharedTemplate string

// BenchmarkShared regenerates only the section on shared locks.
func BenchmarkShared(b *testing.B) { writeSection(b, sharedSection(b)) }

const readerManagers = 32

func sharedSection(b *testing.B) string {
	var rows table
	for _, nodes := range []int{1, bench.Nodes} {
		for _, c := range []struct {
			readers int
			hold    time.Duration
		}{
			{10, 20 * time.Millisecond}, {32, 20 * time.Millisecond},
			{100, 50 * time.Millisecond}, {1000, 300 * time.Millisecond},
		} {
			name := fmt.Sprint(nodes, " | ", c.readers, " | ", c.hold)
			for writers := range 2 {
				b.Run(fmt.Sprint(name, " | ", writers), func(b *testing.B) {
					r := bench.Crowd{
						Library: bench.SharedLibrary(writers, readerManagers),
						Clients: writers + c.readers, Permits: c.readers, Nodes: nodes, Hold: c.hold,
					}.Measure(b)
					rows.add(name, "%.0f | %.1f | %d | %.0f", r.PerSecond, r.Requests, r.ServerTime.Microseconds(), longestWait(r))
				})
			}
		}
	}
	if b.Failed() {
		b.FailNow()
	}
	return render(b, sharedTemplate, map[string]any{
		"Rows": rows, "Managers": readerManagers, "Time": bench.CrowdTime, "WarmUp": bench.CrowdWarmUp,
	})
}

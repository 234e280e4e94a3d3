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
	for _, c := range []struct {
		readers int
		hold    time.Duration
	}{{10, 20 * time.Millisecond}, {100, 50 * time.Millisecond}, {1000, 300 * time.Millisecond}} {
		results := measureCrowds(b, fmt.Sprint(c.readers), []int{0, 1}, func(writers int) bench.Crowd {
			return bench.Crowd{
				Library: bench.SharedLibrary(writers, readerManagers),
				Clients: writers + c.readers, Permits: c.readers, Nodes: bench.Nodes, Hold: c.hold,
			}
		})
		alone, mixed := results[0], results[1]
		rows.add(c.readers, "%v", c.hold)
		rows.add(c.readers, "%.0f (%.0f)", alone.PerSecond, mixed.PerSecond)
		rows.add(c.readers, "%.1f (%.1f)", alone.Requests, mixed.Requests)
		rows.add(c.readers, "%d (%d)", alone.ServerTime.Microseconds(), mixed.ServerTime.Microseconds())
		rows.add(c.readers, "%.0f (%.0f)", longestWait(alone), longestWait(mixed))
	}
	return render(b, sharedTemplate, map[string]any{"Rows": rows, "Managers": readerManagers})
}

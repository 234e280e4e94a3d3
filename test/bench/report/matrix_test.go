package report

import (
	_ "embed"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench/matrix"
)

//go:embed matrix.tmpl
var matrixTemplate string

// BenchmarkMatrix regenerates only the section on distant servers. It writes the section
// even if a cell fails, which is when another library gets a valid lock and redlock does not,
// or when a warm acquire of redlock takes more than one round trip.
func BenchmarkMatrix(b *testing.B) { writeSection(b, matrixSection(b)) }

// publishedRTT selects the rows. Shorter times mostly show the relay, and longer ones the same round trips.
const publishedRTT = 30 * time.Millisecond

func matrixSection(b *testing.B) string {
	var rows table
	for _, row := range matrix.Run(b) {
		typical := row.TTL == 0 && row.TLS == (row.Nodes > 1)
		if !typical || row.RTT != publishedRTT {
			continue
		}
		transport := "TCP"
		if row.TLS {
			transport = "TLS"
		}
		name := fmt.Sprintf("%d, %s", row.Nodes, transport)
		for _, cell := range row.Cells {
			rows.add(name, "%s", formatCell(cell))
		}
		if row.Nodes > 1 {
			rows.add(name, "n/a | n/a")
		}
	}
	return render(b, matrixTemplate, map[string]any{
		"Rows": rows, "RTT": publishedRTT.Milliseconds(),
		"Samples": matrix.WarmSamples, "Idle": fmt.Sprintf("%g s", matrix.IdleTime.Seconds()),
	})
}

func formatCell(cell *matrix.Cell) string {
	var phases []string
	for _, result := range cell.Results {
		text := "fail"
		if result.Err == nil {
			text = fmt.Sprintf("%.0f", result.Latency.Seconds()*1000)
		}
		phases = append(phases, text)
	}
	return strings.Join(phases, ", ")
}

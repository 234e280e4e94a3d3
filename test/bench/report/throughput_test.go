package report

import (
	_ "embed"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

//go:embed throughput.tmpl
var throughputTemplate string

// BenchmarkThroughput regenerates only the section on throughput.
func BenchmarkThroughput(b *testing.B) { writeSection(b, throughputSection(b)) }

func throughputSection(b *testing.B) string {
	rows := besidePeers(b)
	if b.Failed() {
		b.FailNow()
	}
	return render(b, throughputTemplate, map[string]any{"Rows": rows})
}

// turn is how long a library runs in a round.
const turn = 700 * time.Millisecond

// besidePeers compares the libraries that can use one server, and those that can use a quorum.
func besidePeers(b *testing.B) (rows table) {
	for _, nodes := range bench.PublishedNodes {
		for _, callers := range bench.PublishedCallers {
			b.Run(fmt.Sprint(nodes, ",", callers), func(b *testing.B) {
				q := bench.SetUp{Nodes: nodes}.Start(b, callers)
				for _, turns := range (bench.Rounds{Callers: callers, N: 7, Turn: turn}).Compare(b, q.Contestants(b)...) {
					checkFailures(b, turns)
					rows.add(fmt.Sprint(nodes, " | ", turns.Name()), "%.0f (%s)", turns.PerSecond(), millis(turns.Latency(0.99)))
				}
			})
		}
	}
	return rows
}

package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

//go:embed random.tmpl
var randomTemplate string

// BenchmarkRandom regenerates only the section on calls that arrive at random.
func BenchmarkRandom(b *testing.B) { writeSection(b, randomSection(b)) }

const randomRounds = 7

var (
	randomRates  = []int{300, 3000} // calls per second
	randomSetUps = []struct {
		name string
		bench.SetUp
	}{
		{"One server", bench.SetUp{Nodes: 1}},
		{"Five servers", bench.SetUp{Nodes: bench.Nodes}},
		{"A cluster", bench.SetUp{Cluster: true}},
	}
)

func randomSection(b *testing.B) string {
	var rows table
	for _, setUp := range randomSetUps {
		b.Run(setUp.name, func(b *testing.B) {
			const callers = 64 // sizes the pools, and warms them up
			all := setUp.Start(b, callers).Contestants(b)
			bench.WarmUp(b, callers, all)
			for _, rate := range randomRates {
				rows.add(fmt.Sprint(setUp.name, " | ", rate), "%s", compareAtRandom(b, all, rate))
			}
		})
	}
	if b.Failed() {
		b.FailNow()
	}
	return render(b, randomTemplate, map[string]any{"Rows": rows, "Rounds": randomRounds, "Turn": turn})
}

// compareAtRandom returns the cells that follow the rate in a row.
func compareAtRandom(b *testing.B, all []bench.Contestant, rate int) (cells string) {
	measure := func(c bench.Contestant, round int) bench.Turn { return c.AtRandom(b, rate, turn, round) }
	results := bench.Alternate(randomRounds, all, measure)
	for _, turns := range results {
		checkFailures(b, turns)
	}
	median := func(turns bench.Turns) time.Duration { return turns.Latency(0.5) }
	peer := slices.MinFunc(results[bench.Forms:], func(x, y []bench.Turn) int { return cmp.Compare(median(x), median(y)) })
	for _, ours := range results[:bench.Forms] {
		cells += fmt.Sprintf("%.2f× | ", median(peer).Seconds()/median(ours).Seconds())
	}
	return cells + peer[0].Name + " | " + millis(median(peer))
}

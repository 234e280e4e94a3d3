package report

import (
	_ "embed"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

//go:embed arrivals.tmpl
var arrivalsTemplate string

// BenchmarkArrivals regenerates only the section on requests that arrive.
func BenchmarkArrivals(b *testing.B) { writeSection(b, arrivalsSection(b)) }

const burstSize = 20

var (
	loads = []float64{0.2, 0.5, 0.7} // handoffs come on top, so a higher load would saturate the lock

	// Most of a polling peer's wait is its retry delay, so each appears with a short one too.
	arrivalLibraries = []library{
		{name: bench.ByURI, open: bench.RedlockLibrary, maxNodes: bench.Nodes},
		{name: bench.ThroughClient, open: bench.ClientLibrary, maxNodes: bench.Nodes},
		{name: retrying(bench.Redsync, "default"), open: bench.RedsyncLibrary(), maxNodes: bench.Nodes},
		{
			name: retrying(bench.Redsync, bench.ShortRetry),
			open: bench.RedsyncLibrary(bench.ShortRedsyncRetry), maxNodes: bench.Nodes,
		},
		{
			name: retrying(bench.Redislock, bench.RedislockRetry),
			open: bench.RedislockLibrary(bench.RedislockRetry), maxNodes: 1,
		},
		{name: retrying(bench.Redislock, bench.ShortRetry), open: bench.RedislockLibrary(bench.ShortRetry), maxNodes: 1},
		{name: bench.Rueidislock, open: bench.RueidislockLibrary, maxNodes: 1},
	}
)

func retrying(library string, delay any) string { return fmt.Sprintf("%s, %v retry", library, delay) }

func loadTitle(load float64) string { return fmt.Sprintf("%.0f%% load", 100*load) }

func arrivalsSection(b *testing.B) string {
	var rows table
	var gaveUp []string
	for _, nodes := range bench.PublishedNodes {
		contestants := forNodes(arrivalLibraries, nodes)
		addColumn := func(title string, arrivals func(round int) []bench.Arrival, cell func([]bench.Service) string) {
			serve := func(b *testing.B, l library, round int) bench.Service {
				return bench.Serve(b, l.open, nodes, arrivals(round))
			}
			for i, rounds := range alternate(b, fmt.Sprint(nodes, "/", title), contestants, serve) {
				name := contestants[i].name
				rows.add(fmt.Sprint(nodes, " | ", name), "%s", cell(rounds))
				if failed, calls := countCalls(rounds); failed > 0 {
					gaveUp = append(gaveUp, fmt.Sprintf("%d of %d calls of %s (servers: %d, %s)", failed, calls, name, nodes, title))
				}
			}
		}
		for _, load := range loads {
			random := func(round int) []bench.Arrival { return bench.RandomArrivals(load, round) }
			addColumn(loadTitle(load), random, waitsCell)
		}
		addColumn("burst", func(int) []bench.Arrival { return bench.Burst(burstSize) }, burstCell)
	}
	return render(b, arrivalsTemplate, map[string]any{
		"Rows": rows, "GaveUp": strings.Join(gaveUp, "; "), "Clients": bench.ArrivalClients, "Hold": bench.ArrivalHold,
		"Burst": burstSize, "Retry": bench.RedislockRetry, "Rounds": bench.CrowdRounds, "Time": bench.ArrivalTime,
		"Patience": bench.Patience,
	})
}

func countCalls(rounds []bench.Service) (gaveUp, all int) {
	for _, s := range rounds {
		gaveUp += s.GaveUp()
		all += len(s.Waits)
	}
	return gaveUp, all
}

func waitsCell(rounds []bench.Service) string {
	wait := func(share float64) string {
		return millis(bench.MedianOf(rounds, func(s bench.Service) time.Duration { return bench.Percentile(s.Waits, share) }))
	}
	requests := bench.MedianOf(rounds, func(s bench.Service) float64 { return s.Requests })
	return fmt.Sprintf("%s, %s (%.1f)", wait(0.5), wait(0.99), requests)
}

func burstCell(rounds []bench.Service) string {
	return millis(bench.MedianOf(rounds, func(s bench.Service) time.Duration { return s.Elapsed }))
}

package report

import (
	_ "embed"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

//go:embed contention.tmpl
var contentionTemplate string

// BenchmarkContention regenerates only the section on contention in a loop, and its plot.
func BenchmarkContention(b *testing.B) { writeSection(b, contentionSection(b)) }

// The table has the figures for these numbers of contenders. The plot has the others too.
const fewContenders, manyContenders = 8, 128

var (
	contenders = []int{2, fewContenders, 32, manyContenders}
	setUps     = []struct {
		name    string // in the table; "" leaves it out
		title   string // in the plot
		nodes   int
		distant bool
	}{
		{"1", "1 server", 1, false},
		{"", "1 server, distant", 1, true},
		{"5", "5 servers", 5, false},
		{"5, distant", "5 servers, distant", 5, true},
	}

	// Those that can use a quorum come first, so that each library has the same index in all curves.
	libraries = []library{
		{bench.ByURI, bench.RedlockLibrary, bench.Nodes, `stroke="#c33"`},
		{bench.ThroughClient, bench.ClientLibrary, bench.Nodes, `stroke="#e93" stroke-dasharray="10 3"`},
		{bench.Redsync, bench.RedsyncLibrary(), bench.Nodes, `stroke="#38c" stroke-dasharray="6 3"`},
		{bench.Redislock, bench.RedislockLibrary(bench.RedislockRetry), 1, `stroke="#3a6" stroke-dasharray="6 2 2 2"`},
		{bench.Rueidislock, bench.RueidislockLibrary, 1, `stroke="#888" stroke-dasharray="2 2"`},
	}
)

// A library is a contestant with some settings.
type library struct {
	name     string
	open     bench.Library
	maxNodes int
	style    string // of its line in the plot
}

// forNodes returns the libraries that can use so many servers.
func forNodes(all []library, nodes int) []library {
	return slices.DeleteFunc(slices.Clone(all), func(l library) bool { return nodes > l.maxNodes })
}

// curves holds the results of one set-up, by library and then by the number of contenders.
type curves [][]bench.CrowdResult

func contentionSection(b *testing.B) string {
	var rows table
	all := make([]curves, len(setUps))
	for s, setUp := range setUps {
		contestants := forNodes(libraries, setUp.nodes)
		all[s] = make(curves, len(contestants))
		for _, clients := range contenders {
			newCrowd := func(l library) bench.Crowd {
				return bench.Crowd{
					Library: l.open, Clients: clients, Nodes: setUp.nodes, Distant: setUp.distant, Hold: bench.CrowdHold,
				}
			}
			for l, result := range measureCrowds(b, fmt.Sprint(setUp.title, "/", clients), contestants, newCrowd) {
				all[s][l] = append(all[s][l], result)
			}
		}
		if setUp.name != "" {
			all[s].addRows(&rows, setUp.name)
		}
	}
	semaphores := semaphoreRows(b)
	if err := os.WriteFile(filepath.Join(root, contentionFile), []byte(plotContention(all)), 0o644); err != nil {
		b.Fatal(err)
	}
	return render(b, contentionTemplate, map[string]any{
		"Rows": rows, "Semaphores": semaphores, "Few": fewContenders, "Many": manyContenders, "Rounds": bench.CrowdRounds,
		"Hold": bench.CrowdHold, "Distance": bench.CrowdDistance, "Time": bench.CrowdTime, "WarmUp": bench.CrowdWarmUp,
	})
}

func perSecond(r bench.CrowdResult) float64   { return r.PerSecond }
func longestWait(r bench.CrowdResult) float64 { return r.LongestWait.Seconds() * 1000 }

func (c curves) addRows(rows *table, setUp string) {
	for l, curve := range c {
		few, many := curve[slices.Index(contenders, fewContenders)], curve[slices.Index(contenders, manyContenders)]
		name := setUp + " | " + libraries[l].name
		rows.add(name, "%.0f (%.0f)", few.PerSecond, many.PerSecond)
		rows.add(name, "%.1f (%.1f)", few.Requests, many.Requests)
		rows.add(name, "%.0f (%.0f)", longestWait(few), longestWait(many))
	}
}

func semaphoreRows(b *testing.B) (rows table) {
	crowds := []bench.Crowd{
		{Permits: 10, Clients: 10, Callers: 2, Hold: 100 * time.Millisecond},
		{Permits: 100, Clients: 10, Callers: 20, Hold: 100 * time.Millisecond},
		{Permits: 100, Clients: 200, Callers: 1, Hold: 100 * time.Millisecond},
		{Permits: 1000, Clients: 10, Callers: 200, Hold: time.Second},
	}
	results := measureCrowds(b, "semaphore", crowds, func(c bench.Crowd) bench.Crowd {
		c.Library = bench.SemaphoreLibrary(c.Permits)
		c.Nodes = bench.Nodes
		c.Varied = true
		return c
	})
	for i, c := range crowds {
		rows.add(fmt.Sprint(c.Permits, " | ", c.Clients), "%d | %v | %.0f%% | %.1f",
			c.Clients*c.Callers, c.Hold, 100*results[i].InUse, results[i].Requests)
	}
	return rows
}

// The size of a panel, and of its drawing area.
const panelWidth, panelHeight, areaWidth, areaHeight = 220, 190, 150, 120

// plotContention draws a column for each set-up, with the throughput above the longest wait.
func plotContention(all []curves) string {
	svg := new(strings.Builder)
	fmt.Fprintf(svg, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">
<style>text { fill: #333 } line { stroke: #8884 } polyline { fill: none; stroke-width: 2 }
@media (prefers-color-scheme: dark) { text { fill: #ddd } }</style>
`, panelWidth*len(all), 2*panelHeight+45)
	for i, library := range libraries {
		x := 20 + 175*i
		fmt.Fprintf(svg, `<polyline %s points="%d,12 %d,12"/><text x="%d" y="16">%s</text>`+"\n",
			library.style, x, x+25, x+30, library.name)
	}
	for s, c := range all {
		c.panel(svg, s, 0, setUps[s].title+": locks/s", []float64{0, 250, 500},
			func(v float64) float64 { return v / 500 }, perSecond)
		c.panel(svg, s, 1, "longest wait, ms (log scale)", []float64{1, 10, 100, 1000, 10000},
			func(v float64) float64 { return math.Log10(max(v, 1)) / 4 }, longestWait)
	}
	fmt.Fprintf(svg, `<text x="20" y="%d">Each contender holds one lock for %v, without a pause. `+
		"Each point is the median of %d runs of %v, which cut off longer waits.</text>\n",
		2*panelHeight+38, bench.CrowdHold, bench.CrowdRounds, bench.CrowdTime)
	return svg.String() + "</svg>\n"
}

// panel draws one figure. scale maps it to [0, 1].
func (c curves) panel(
	svg *strings.Builder, column, row int, title string, ticks []float64,
	scale func(float64) float64, figure func(bench.CrowdResult) float64,
) {
	x := func(i int) int { return i * areaWidth / (len(contenders) - 1) }
	y := func(v float64) float64 { return areaHeight * (1 - scale(v)) }
	fmt.Fprintf(svg, `<g transform="translate(%d,%d)"><text y="-12" font-weight="bold">%s</text>`+"\n",
		45+column*panelWidth, 55+row*panelHeight, title)
	for _, tick := range ticks {
		fmt.Fprintf(svg, `<line x2="%d" y1="%.0f" y2="%.0f"/><text x="-6" y="%.0f" text-anchor="end">%.0f</text>`+"\n",
			areaWidth, y(tick), y(tick), y(tick)+4, tick)
	}
	for i, clients := range contenders {
		fmt.Fprintf(svg, `<text x="%d" y="%d" text-anchor="middle">%d</text>`, x(i), areaHeight+15, clients)
	}
	fmt.Fprintf(svg, `<text x="%d" y="%d" text-anchor="middle">contenders</text>`+"\n", areaWidth/2, areaHeight+29)
	for l, curve := range c {
		var points []string
		for i, r := range curve {
			points = append(points, fmt.Sprintf("%d,%.0f", x(i), y(figure(r))))
		}
		fmt.Fprintf(svg, `<polyline %s points="%s"/>`+"\n", libraries[l].style, strings.Join(points, " "))
	}
	svg.WriteString("</g>\n")
}

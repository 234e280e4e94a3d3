package report

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/bench"
)

// chartFile is the chart of the README and of the benchmarks. It is drawn from the tables of both pages.
const chartFile = "docs/benchmarks.svg"

// The README's chart shows the figures that the pages of benchmarks have.
func TestChart_Current(t *testing.T) {
	t.Parallel()
	saved, err := os.ReadFile(filepath.Join(root, chartFile))
	require.NoError(t, err)
	if want := chart(t); string(saved) != want {
		t.Errorf("%s differs from the tables of %s and %s, want:\n%s", chartFile, pageFile, detailsFile, want)
	}
}

// chartLoad is the one of the loads that the chart shows.
const chartLoad = 0.5

// A barGroup is one panel of the chart.
type barGroup struct {
	title, unit string
	figures     []bench.Figure
}

// headlineFigures reads the chart's figures from the pages. It returns the panels by row.
func headlineFigures(tb testing.TB) [][2]barGroup {
	tb.Helper()
	uncontended := func(title string, nodes, callers int) barGroup {
		return barGroup{title, "lock/unlock cycles per second", bench.PublishedThroughput(tb, root, nodes, callers)}
	}
	const medianWait, p99Wait = 0, 1 // in a cell
	details := pages.ReadFile(tb, root, detailsFile)
	arrivals := details.Rows(tb, "Servers", "Library", loadTitle(loads[0]))
	waits := func(servers string, nodes int, statistic string, index int) barGroup {
		return barGroup{
			fmt.Sprintf("%s, requests that arrive at random for one lock", servers),
			fmt.Sprintf("%s wait in ms at %s; shorter is better", statistic, loadTitle(chartLoad)),
			bench.Figures(tb, arrivals, strconv.Itoa(nodes), 2+slices.Index(loads, chartLoad), index),
		}
	}
	loop := barGroup{
		fmt.Sprintf("One server, %d contenders that retake one lock without a pause", fewContenders),
		"locks per second; polling libraries retry after 50 to 250ms",
		bench.Figures(tb, details.Rows(tb, "Servers", "Library", "Locks per second"), "1", 2, 0),
	}
	return [][2]barGroup{
		{
			uncontended("One server, 1 caller", 1, 1),
			uncontended("One server, 64 callers, each with its own lock", 1, 64),
		},
		{
			uncontended("Quorum of five servers, 1 caller", bench.Nodes, 1),
			uncontended("Quorum of five servers, 64 callers, each with its own lock", bench.Nodes, 64),
		},
		{waits("One server", 1, "median", medianWait), waits("One server", 1, "p99", p99Wait)},
		{loop, waits("Five servers", bench.Nodes, "p99", p99Wait)},
	}
}

// The layout of the chart.
const groupWidth, titleHeight, lineHeight, labelWidth, barWidth = 440, 56, 18, 185, 195

// chart draws the headline figures, each group on its own scale. It can be read on a light and on a dark page.
func chart(tb testing.TB) string {
	tb.Helper()
	body := new(strings.Builder)
	top := 0
	for _, row := range headlineFigures(tb) {
		for i, group := range row {
			group.draw(body, i*groupWidth, top)
		}
		top += titleHeight + max(len(row[0].figures), len(row[1].figures))*lineHeight
	}
	for _, note := range footnotes(tb) {
		top += lineHeight
		fmt.Fprintf(body, `<text x="4" y="%d">%s</text>`+"\n", top-6, note)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d"
 font-family="sans-serif" font-size="12">
<style>text { fill: #333 } rect { fill: #9ab } .redlock { fill: #c33 }
@media (prefers-color-scheme: dark) { text { fill: #ddd } rect { fill: #678 } .redlock { fill: #e66 } }</style>
%s</svg>
`, 2*groupWidth, top, body)
}

// footnotes returns the conditions that the titles have no room for.
func footnotes(tb testing.TB) []string {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join(root, pageFile))
	require.NoError(tb, err)
	cores := regexp.MustCompile(`\d+ cores`).Find(text)
	return []string{
		fmt.Sprintf("The servers and the callers share %s, over loopback. ", cores) +
			"By URI, redlock opens its own connections; the client is go-redis.",
		"AutoPipeline is an experimental mode of go-redis. Only rueidislock renews and watches its locks here.",
		fmt.Sprintf("A request holds the lock for %v, and the load is the holds' share of the time. ", bench.ArrivalHold) +
			fmt.Sprintf("A contender holds it for %v.", bench.CrowdHold),
		"By default, redsync retries after 50 to 250ms. Each panel has its own scale.",
	}
}

func (g barGroup) draw(svg *strings.Builder, left, top int) {
	fmt.Fprintf(svg, `<g transform="translate(%d,%d)">`+"\n", left, top)
	fmt.Fprintf(svg, `<text x="4" y="16" font-weight="bold">%s</text><text x="4" y="32">%s</text>`+"\n", g.title, g.unit)
	largest := 0.0
	for _, figure := range g.figures {
		largest = max(largest, figure.Value)
	}
	for i, figure := range g.figures {
		y := titleHeight - 4 + i*lineHeight
		length := figure.Value / largest * barWidth
		class := "peer"
		if isOurs(figure.Library) {
			class = "redlock"
		}
		fmt.Fprintf(svg, `<text x="%d" y="%d" text-anchor="end">%s</text>`, labelWidth-6, y, figure.Library)
		fmt.Fprintf(svg, `<rect class="%s" x="%d" y="%d" width="%.0f" height="12"/>`, class, labelWidth, y-10, length)
		fmt.Fprintf(svg, `<text x="%.0f" y="%d">%v</text>`+"\n", labelWidth+length+6, y, figure.Value)
	}
	svg.WriteString("</g>\n")
}

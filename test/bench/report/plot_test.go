package report

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/bench"
)

// chartFile is the chart of the README and of the benchmarks. It is drawn from the tables of the page.
const chartFile = "docs/benchmarks.svg"

// The README's chart shows the figures that the benchmarks page has.
func TestChart_Current(t *testing.T) {
	t.Parallel()
	saved, err := os.ReadFile(filepath.Join(root, chartFile))
	require.NoError(t, err)
	if want := chart(t); string(saved) != want {
		t.Errorf("%s differs from the tables of %s, want:\n%s", chartFile, pageFile, want)
	}
}

// A barGroup is one panel of the chart.
type barGroup struct {
	title, unit string
	figures     []bench.Figure
}

// headlineFigures reads the chart's figures from the page. It returns the panels by row.
func headlineFigures(tb testing.TB) [][2]barGroup {
	tb.Helper()
	uncontended := func(title string, nodes, callers int) barGroup {
		return barGroup{title, "lock/unlock cycles per second", bench.PublishedThroughput(tb, root, nodes, callers)}
	}
	rows := pages.Rows(tb, root, "Servers", "Library", "Locks per second")
	contended := fmt.Sprintf("One server, %d contenders that retake one lock without a pause", fewContenders)
	return [][2]barGroup{
		{
			uncontended("One server, 1 caller", 1, 1),
			uncontended("One server, 64 callers, each with its own lock", 1, 64),
		},
		{
			uncontended("Quorum of five servers, 1 caller", bench.Nodes, 1),
			uncontended("Quorum of five servers, 64 callers, each with its own lock", bench.Nodes, 64),
		},
		{
			{contended, "locks per second", bench.Figures(tb, rows, "1", 2)},
			{contended, fmt.Sprintf("longest wait in ms, in one run that ends after %v; shorter is better", bench.CrowdTime),
				bench.Figures(tb, rows, "1", 4)},
		},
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
		top += titleHeight + len(row[0].figures)*lineHeight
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
		fmt.Sprintf("Contenders hold the lock for %v. redsync retries after 50 to 250ms, and bsm/redislock after %v. ",
			bench.CrowdHold, bench.RedislockRetry) + "Each panel has its own scale.",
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
		fmt.Fprintf(svg, `<text x="%.0f" y="%d">%.0f</text>`+"\n", labelWidth+length+6, y, figure.Value)
	}
	svg.WriteString("</g>\n")
}

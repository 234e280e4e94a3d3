package report

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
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

// A barGroup is one panel of the chart. It has a figure for each of libraries.
type barGroup struct {
	title, unit string
	figures     []float64
}

// headlineFigures reads the chart's figures from the page.
func headlineFigures(tb testing.TB) []barGroup {
	tb.Helper()
	uncontended := func(callers int) (figures []float64) {
		for _, library := range libraries {
			figures = append(figures, bench.PublishedThroughput(tb, root, library.name, callers))
		}
		return figures
	}
	rows := pages.Rows(tb, root, "Set-up", "Contenders", "Locks per second")
	row := rows[slices.IndexFunc(rows, func(row []string) bool { return row[0] == "1 node" && row[1] == "8" })]
	contended := func(column int) (figures []float64) {
		for text := range strings.SplitSeq(row[column], ", ") {
			figure, err := strconv.ParseFloat(text, 64)
			require.NoError(tb, err)
			figures = append(figures, figure)
		}
		return figures
	}
	return []barGroup{
		{"1 caller", "lock/unlock cycles per second", uncontended(1)},
		{"64 callers, each with its own lock", "lock/unlock cycles per second", uncontended(64)},
		{"8 contenders for one lock", "locks per second", contended(2)},
		{"8 contenders for one lock", "longest wait in ms; shorter is better", contended(4)},
	}
}

// chart draws the headline figures, each group on its own scale. It can be read on a light and on a dark page.
func chart(tb testing.TB) string {
	tb.Helper()
	const groupWidth, groupHeight, lineHeight, barWidth = 360, 110, 18, 210
	svg := new(strings.Builder)
	fmt.Fprintf(svg, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="12">
<style>text { fill: #333 } rect { fill: #9ab } .redlock { fill: #c33 }
@media (prefers-color-scheme: dark) { text { fill: #ddd } rect { fill: #678 } .redlock { fill: #e66 } }</style>
`, 2*groupWidth, 2*groupHeight)
	for i, group := range headlineFigures(tb) {
		fmt.Fprintf(svg, `<g transform="translate(%d,%d)">`+"\n", i%2*groupWidth, i/2*groupHeight)
		fmt.Fprintf(svg, `<text x="4" y="16" font-weight="bold">%s</text><text x="4" y="32">%s</text>`+"\n",
			group.title, group.unit)
		for l, figure := range group.figures {
			y := 52 + l*lineHeight
			length := figure / slices.Max(group.figures) * barWidth
			fmt.Fprintf(svg, `<text x="74" y="%d" text-anchor="end">%s</text>`, y, libraries[l].name)
			fmt.Fprintf(svg, `<rect class="%s" x="80" y="%d" width="%.0f" height="12"/>`, libraries[l].name, y-10, length)
			fmt.Fprintf(svg, `<text x="%.0f" y="%d">%.0f</text>`+"\n", 86+length, y, figure)
		}
		svg.WriteString("</g>\n")
	}
	return svg.String() + "</svg>\n"
}

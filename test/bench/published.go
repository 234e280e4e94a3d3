package bench

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// The manual gives the throughput for these numbers of servers and callers.
var (
	PublishedNodes   = []int{1, Nodes}
	PublishedCallers = []int{1, 64, 1024}
)

// A Figure is a library's result.
type Figure struct {
	Library string
	Value   float64
}

// PublishedThroughput returns the libraries' cycles per second from the manual of the repository at root.
func PublishedThroughput(tb testing.TB, root string, nodes, callers int) []Figure {
	tb.Helper()
	rows := pages.Rows(tb, root, "Servers", "Library", "1 caller")
	return Figures(tb, rows, strconv.Itoa(nodes), 2+slices.Index(PublishedCallers, callers), 0)
}

// Forms is the number of ways in which this library is measured: by URI, and through a client. In a
// comparison, they come before the peers.
const Forms = 2

// Speedups returns the throughput of each form of this library, divided by that of the fastest peer.
func Speedups(comparison []Figure) (speedups []float64) {
	peer := slices.MaxFunc(comparison[Forms:], func(x, y Figure) int { return cmp.Compare(x.Value, y.Value) })
	for _, ours := range comparison[:Forms] {
		speedups = append(speedups, ours.Value/peer.Value)
	}
	return speedups
}

var number = regexp.MustCompile(`[0-9.]+`)

// Figures returns the number with that index in a column, for each row that begins with setUp and a library.
func Figures(tb testing.TB, rows [][]string, setUp string, column, index int) (figures []Figure) {
	tb.Helper()
	for _, row := range rows {
		if row[0] == setUp {
			value, err := strconv.ParseFloat(number.FindAllString(row[column], -1)[index], 64)
			require.NoError(tb, err)
			figures = append(figures, Figure{row[1], value})
		}
	}
	if len(figures) == 0 {
		tb.Fatalf("the manual has no figures for the set-up %q", setUp)
	}
	return figures
}

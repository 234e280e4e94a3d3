package bench

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// PublishedCallers are the numbers of callers for which the manual gives the throughput.
var PublishedCallers = []int{1, 64, 1024}

// PublishedThroughput returns a library's cycles per second from the manual of the repository at root.
func PublishedThroughput(tb testing.TB, root, library string, callers int) float64 {
	tb.Helper()
	for _, row := range pages.Rows(tb, root, "Lock/unlock cycles per second (p99 in ms)") {
		if row[0] == library {
			text, _, _ := strings.Cut(row[1+slices.Index(PublishedCallers, callers)], " ")
			perSecond, err := strconv.ParseFloat(text, 64)
			require.NoError(tb, err)
			return perSecond
		}
	}
	tb.Fatalf("the manual gives no throughput for %s", library)
	return 0
}

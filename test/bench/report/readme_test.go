package report

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/bench"
)

// The README's table follows from the figures that the benchmarks page has.
func TestREADME_Speed(t *testing.T) {
	t.Parallel()
	atRandom := make(map[string]string) // the cells for 300 calls a second, by set-up
	for _, row := range pages.Rows(t, root, "Servers", "Calls per second", "By URI", "Through a client") {
		if row[1] == "300" {
			atRandom[row[0]] = row[2] + " | " + row[3]
		}
	}
	rowOf := func(setUp string, throughput []bench.Figure) string {
		speedups := bench.Speedups(throughput)
		return fmt.Sprintf("%s | %.2f× | %.2f× | %s", setUp, speedups[0], speedups[1], atRandom[setUp])
	}
	onCluster, _ := clusterThroughput(t)
	want := []string{
		rowOf("Five servers", bench.PublishedThroughput(t, root, 5, 64)),
		rowOf("One server", bench.PublishedThroughput(t, root, 1, 64)),
		rowOf("A cluster", onCluster),
	}
	rows := pages.Rows(t, root, "Speed against the fastest other library, tuned",
		"64 callers, by URI", "64 callers, through a client", "300 a second, by URI", "300 a second, through a client")
	require.Equal(t, "rows", len(rows), len(want))
	for i, row := range rows {
		if got := strings.Join(row, " | "); got != want[i] {
			t.Errorf("README.md has the row %q, want %q", got, want[i])
		}
	}
}

// A lone caller loses what the README says for each cycle, to one digit, and with a distant server no more than the
// benchmarks page can resolve.
func TestREADME_LoneCaller(t *testing.T) {
	t.Parallel()
	_, onCluster := clusterThroughput(t)
	var longest float64 // in milliseconds
	for _, figures := range [][]bench.Figure{
		bench.PublishedThroughput(t, root, 1, 1), bench.PublishedThroughput(t, root, 5, 1), onCluster,
	} {
		for i, speedup := range bench.Speedups(figures) {
			cycle := 1000 / figures[i].Value
			longest = max(longest, cycle*(1-speedup))
		}
	}
	want := fmt.Sprintf("loses at most about %.1f ms each time that it acquires and releases a lock", longest)
	if !strings.Contains(strings.Join(strings.Fields(pages.Read(t, root)[0].Text), " "), want) {
		t.Errorf("README.md does not say %q", want)
	}

	const laterCalls = 1 // the index of that figure in a cell
	details := pages.ReadFile(t, root, detailsFile)
	distant := details.Rows(t, "Servers", "redlock by URI", "redlock through a client", "redsync", "bsm/redislock")
	for _, setUp := range []string{"1, TCP", "5, TLS"} {
		latency := func(column int) float64 { return bench.Figures(t, distant, setUp, column, laterCalls)[0].Value }
		require.Between(t, setUp+": the loss to redsync in ms", max(latency(1), latency(2))-latency(3), -1, 1)
	}
}

// clusterThroughput returns the page's figures for 64 callers on a cluster, and for one.
func clusterThroughput(t *testing.T) (concurrent, alone []bench.Figure) {
	t.Helper()
	figure := func(library, cell string) bench.Figure {
		value, err := strconv.ParseFloat(cell, 64)
		require.NoError(t, err)
		return bench.Figure{Library: library, Value: value}
	}
	for _, row := range pages.Rows(t, root, "Cluster of three shards", "1 caller", "64 callers") {
		alone = append(alone, figure(row[0], row[1]))
		concurrent = append(concurrent, figure(row[0], row[2]))
	}
	return concurrent, alone
}

//go:build full

package monitoring_test

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// The titles of the panels that show incidents.
const (
	lostTile         = "Locks lost in the range"
	noQuorumTile     = "No quorum in the range"
	downTile         = "Nodes down"
	rejectingTile    = "Nodes that reject commands"
	transitionsPanel = "Nodes that go down and come up"
	failuresPanel    = "Consecutive failures of a job"
)

// dashboardQueries returns the queries of each panel by its title, with values for Grafana's variables.
func dashboardQueries(t *testing.T) map[string][]string {
	t.Helper()
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(readFile(t, "otelredlock/dashboard.json")), &dashboard))
	variables := strings.NewReplacer("$job", "billing", "$__range", "1h", "$__rate_interval", "5m")
	queries := make(map[string][]string)
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries[panel.Title] = append(queries[panel.Title], variables.Replace(target.Expr))
		}
	}
	return queries
}

// queryOf returns the first query of a panel.
func queryOf(t *testing.T, title string) string {
	t.Helper()
	queries := dashboardQueries(t)[title]
	if len(queries) == 0 {
		t.Fatalf("the dashboard has no panel %q", title)
	}
	return queries[0]
}

// Every query is valid, and finds the series that the exporter produces. A long hold is not cut off at a minute.
func TestDashboard_Queries(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.runJob(nil)
	s.observeJob(time.Hour)
	p := startPrometheus(t, s)
	for range 2 { // a rate needs two scrapes
		for _, err := range []error{nil, redlock.ErrNoQuorum} {
			e := redlock.LockEvent{Context: t.Context(), Duration: time.Millisecond, Held: 110 * time.Second, Err: err}
			for _, hook := range []func(redlock.LockEvent){
				s.hooks.Acquired, s.hooks.Waited, s.hooks.Extended, s.hooks.Renewed, s.hooks.Released,
			} {
				hook(e)
			}
		}
		s.hooks.NodeUp(redlock.NodeEvent{Node: "a"})
		p.awaitScrape()
	}
	for _, queries := range dashboardQueries(t) {
		for _, query := range queries {
			p.await(query, 0, math.Inf(1)) // which NaN is not
		}
	}
	p.await(queryOf(t, "Time held"), 61, 120)
}

//go:build full

package monitoring_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A timeline has one character for each minute.
type timeline struct {
	scrapes string // the value of a series, or _ if the scrape has failed
	firing  string // ! while its alert fires
}

// An alert on a counter fires for 5 minutes from the scrape that shows an incident, and for no other reason.
func TestTiming_Counters(t *testing.T) {
	t.Parallel()
	timelines := map[string]timeline{
		"incident": {
			"0000000111111111",
			".......!!!!!....",
		},
		"second incident": {
			"0011111112222222",
			"..!!!!!..!!!!!..",
		},
		"before the first scrape": {
			"_______111111111",
			".......!!!!!....",
		},
		"in a gap": {
			"000______1111111",
			".........!!!!!..",
		},
		"second incident in a gap": {
			"01111111______2222222",
			".!!!!!........!!!!!..",
		},
		"restart and incident in a gap": {
			"03333333______1111111",
			".!!!!!........!!!!!..",
		},
		"same count after a restart": {
			"01111111001111111",
			".!!!!!....!!!!!..",
		},
		"lower count after a quick restart": {
			"03333333011111111",
			".!!!!!...!!!!!...",
		},
		"restart": {
			"01111111_00000000",
			".!!!!!...........",
		},
		"restart while firing": {
			"011_0000000000000",
			".!!!!!...........",
		},
		"failed scrapes": {
			"011_1111_1111111",
			".!!!!!..........",
		},
		"gap without an incident": {
			"01111111______1111111",
			".!!!!!...............",
		},
	}
	for alert, series := range map[string]string{
		lockLost:    `redlock_lock_losses_total{job="billing"}`,
		noQuorum:    `redlock_quorum_failures_total{job="billing"}`,
		nodeRejects: `redlock_node_rejections_total{job="billing", redlock_node_name="a"}`,
	} {
		testTimelines(t, alert, series, timelines)
	}
}

// The alert on a node fires once that has been down for 5 minutes, and until it is up or no process reports it.
func TestTiming_NodeDown(t *testing.T) {
	t.Parallel()
	const series = `redlock_node_status{job="billing", redlock_node_name="a", redlock_node_state="down"}`
	testTimelines(t, nodeDown, series, map[string]timeline{
		"outage": {
			"0011111111000",
			".......!!!...",
		},
		"short outages": {
			"0111101111000",
			".............",
		},
		"failed scrapes": {
			"0111111_1111_11100",
			"......!!!!!!!!!!..",
		},
		"process ends": {
			"01111111______",
			"......!!!!....",
		},
		"process ends in a short outage": {
			"011111________",
			"..............",
		},
	})
}

// testTimelines runs promtool on alerts.yml. It checks in the middle of each minute, because Prometheus 2 and 3
// differ on a sample at the edge of a range.
func testTimelines(t *testing.T, alert, series string, timelines map[string]timeline) {
	const header = `
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - interval: 1m
    input_series: [{series: %q, values: %q}]
    promql_expr_test:
`
	const check = `
      - expr: count(ALERTS{alertname=%q, alertstate="firing"}) or vector(0)
        eval_time: %dm30s
        exp_samples: [{labels: "{}", value: %d}]
`
	for name, c := range timelines {
		t.Run(alert+"/"+name, func(t *testing.T) {
			t.Parallel()
			require.Equal(t, "minutes", len(c.firing), len(c.scrapes))
			values := strings.ReplaceAll(strings.Join(strings.Split(c.scrapes, ""), " "), "_", "stale")
			test := fmt.Appendf(nil, header, series, values)
			for minute, state := range c.firing {
				test = fmt.Appendf(test, check, alert, minute, strings.Count(string(state), "!"))
			}
			runPromtool(t, readFile(t, alertsFile), test)
		})
	}
}

// runPromtool runs a file of tests beside an alerts.yml that has the given rules.
func runPromtool(t *testing.T, rules string, test []byte) {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "test.yml"), test, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "alerts.yml"), []byte(rules), 0o600))
	cmd := exec.CommandContext(t.Context(), findProgram(t, "promtool"), "test", "rules", "test.yml")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

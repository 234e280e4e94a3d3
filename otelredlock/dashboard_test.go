package otelredlock_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// The dashboard and the package comment name every metric that is emitted, and no other.
func TestDashboard_Metrics(t *testing.T) {
	t.Parallel()
	var metrics []metricdata.Metrics
	synctest.Test(t, func(t *testing.T) {
		tel := newTelemetry(t)
		callAllHooks(tel.hooks)
		job := newJob(redlocktest.New(t, 1).Manager, "export")
		runJob(t, job, 0, nil)
		tel.observe(job)
		metrics = tel.collect()
	})
	file, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	shown := regexp.MustCompile(`\bredlock_\w+`).FindAllString(string(file), -1)
	var emitted, series []string
	labels := []string{
		"cluster", "namespace", "job", "instance", "le", "error_type",
		"redlock_outcome", "redlock_node_name", "redlock_node_state", "redlock_job_name",
	}
	for _, m := range metrics {
		emitted = append(emitted, m.Name)
		names := prometheusSeries(m)
		if !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(shown, name) }) {
			t.Errorf("%s is not shown", m.Name)
		}
		series = append(series, names...)
	}
	for _, name := range shown {
		if !slices.Contains(series, name) && !slices.Contains(labels, name) {
			t.Errorf("nothing emits %s", name)
		}
	}
	inQuery := regexp.MustCompile(`(\w+)(?:=~|!~|!=|=)\\"|\{\{(\w+)\}\}|\bby \((\w+)`)
	for _, match := range inQuery.FindAllStringSubmatch(string(file), -1) {
		if label := match[1] + match[2] + match[3]; !slices.Contains(labels, label) {
			t.Errorf("no metric has the label %s", label)
		}
	}
	slices.Sort(emitted)
	if named := comment(t, `(?m)^//\t(redlock\.[a-z._]+) `); !slices.Equal(named, emitted) {
		t.Errorf("the package comment names\n%q, and emitted are\n%q", named, emitted)
	}
}

// The panels on jobs keep deployments apart, in their queries and in their legends.
func TestDashboard_Jobs(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	queries := regexp.MustCompile(`"expr": .*redlock_job_.*\s+"legendFormat": .*`).FindAllString(string(file), -1)
	require.Equal(t, "the queries on jobs", len(queries), 4)
	for _, query := range queries {
		for _, want := range []string{"by (cluster, namespace, ", "{{cluster}} {{namespace}} "} {
			if !strings.Contains(query, want) {
				t.Errorf("%s lacks %q", query, want)
			}
		}
	}
}

// The tiles use instant queries. A range would keep the last value of processes that have died.
func TestDashboard_Tiles(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Instant, Range bool }
		}
	}
	require.NoError(t, json.Unmarshal(file, &dashboard))
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			require.Equal(t, "instant in "+panel.Title, target.Instant, panel.Type == "stat")
			require.Equal(t, "range in "+panel.Title, target.Range, !target.Instant)
		}
	}
}

// callAllHooks causes every metric to be emitted.
func callAllHooks(hooks redlock.Hooks) {
	e := redlock.LockEvent{Context: context.Background(), Duration: time.Second, Err: redlock.ErrLost}
	for _, hook := range []func(redlock.LockEvent){
		hooks.Acquired, hooks.Waited, hooks.Extended, hooks.Renewed, hooks.Released,
	} {
		hook(e)
	}
	hooks.NodeDown(redlock.NodeEvent{Node: "a", Err: errors.New("gone")})
}

// prometheusSeries returns the names of a metric's series in Prometheus:
// https://opentelemetry.io/docs/specs/otel/compatibility/prometheus_and_openmetrics/
func prometheusSeries(m metricdata.Metrics) []string {
	name := strings.ReplaceAll(m.Name, ".", "_")
	sum, isSum := m.Data.(metricdata.Sum[int64])
	_, isGauge := m.Data.(metricdata.Gauge[float64])
	switch {
	case isGauge && m.Unit == "s":
		return []string{name + "_seconds"}
	case !isSum && m.Unit == "s":
		return []string{name + "_seconds_bucket", name + "_seconds_sum", name + "_seconds_count"}
	case sum.IsMonotonic:
		return []string{name + "_total"}
	}
	return []string{name}
}

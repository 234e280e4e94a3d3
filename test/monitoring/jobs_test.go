//go:build full

package monitoring_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/prometheus/client_golang/prometheus"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

const hour = 60 // minutes

const lastSuccess = "redlock_job_last_success_timestamp_seconds"

// A history runs a job in fake time, and scrapes its gauges every minute as the input for promtool.
type history struct {
	t      *testing.T
	start  time.Time
	server *redlocktest.Quorum
	job    recipes.Job
	maxAge time.Duration
	runs   sync.WaitGroup
	rules  string // the text of alerts.yml
	labels string // further labels of each series, with a comma before each

	// endsAtEdge allows one more minute of an alert, because only Prometheus 2 counts a sample at the edge of a range.
	endsAtEdge bool

	// The current process.
	instance int
	registry *client.Registry
	exit     func()

	minutes int                        // the number of scrapes so far
	samples map[string]map[int]float64 // by series and minute
}

// record returns the history that story makes for a job on one server. A process has just started to observe the job.
func record(t *testing.T, job recipes.Job, maxAge time.Duration, story func(*history)) (h *history) {
	synctest.Test(t, func(t *testing.T) {
		h = &history{t: t, start: time.Now(), server: redlocktest.New(t, 1), job: job, maxAge: maxAge, exit: func() {}}
		h.rules = readFile(t, alertsFile)
		h.job.Manager = h.server.Manager
		h.job.Name = "export"
		h.samples = make(map[string]map[int]float64)
		h.deploy()
		t.Cleanup(h.runs.Wait)
		story(h)
	})
	return h
}

// deploy replaces the process with one that has another instance label.
func (h *history) deploy() {
	h.exit()
	h.instance++
	h.registry = client.NewRegistry()
	stop, err := otelredlock.ObserveJob(h.job, h.maxAge, otelredlock.WithMeterProvider(newProvider(h.t, h.registry)))
	require.NoError(h.t, err)
	h.t.Cleanup(stop)
	h.exit = stop
}

// trigger starts a run in 20 seconds, which is between two reads of the status. The run takes the given number of
// minutes, or lasts until the end of the history, and ends with result.
func (h *history) trigger(minutes int, result error) {
	h.runs.Go(func() {
		faketime.Sleep(20 * time.Second)
		ran, err := h.job.Run(h.t.Context(), func(ctx context.Context, _ *redlock.Lock) error {
			ctx, cancel := context.WithTimeout(ctx, time.Duration(minutes)*time.Minute)
			defer cancel()
			<-ctx.Done()
			return result
		})
		if !ran {
			h.t.Errorf("Run = false, %v, want a run", err)
		}
	})
}

// until scrapes the process in every minute up to the given one.
func (h *history) until(minute int) {
	for ; h.minutes <= minute; h.minutes++ {
		faketime.Sleep(time.Until(h.start.Add(time.Duration(h.minutes) * time.Minute)))
		synctest.Wait()
		families, err := h.registry.Gather()
		require.NoError(h.t, err)
		for _, family := range families {
			value := family.Metric[0].GetGauge().GetValue()
			if family.GetName() == lastSuccess {
				value -= float64(h.start.Unix()) // the time of promtool starts at 0
			}
			series := h.series(family.GetName())
			if h.samples[series] == nil {
				h.samples[series] = make(map[int]float64)
			}
			h.samples[series][h.minutes] = value
		}
	}
}

func (h *history) series(metric string) string {
	return fmt.Sprintf(`%s{job="billing", instance="%d", redlock_job_name="export"%s}`, metric, h.instance, h.labels)
}

// firing holds the first and the last minute in which an alert fires.
type firing map[string][2]int

// wantAlerts checks that the alerts on jobs fire in the given minutes, and in no others.
func (h *history) wantAlerts(t *testing.T, want firing) {
	t.Helper()
	const check = `
      - expr: sum(count_over_time(ALERTS{alertname=%q, alertstate="firing"}[%dm30s])) or vector(0)
        eval_time: %dm
        exp_samples: [{labels: "{}", value: %d}]
`
	test := []byte("rule_files: [alerts.yml]\nevaluation_interval: 1m\ntests:\n  - interval: 1m\n    input_series:\n")
	for series, samples := range h.samples {
		var values strings.Builder
		for minute := range h.minutes {
			if value, found := samples[minute]; found {
				fmt.Fprint(&values, " ", value)
			} else {
				values.WriteString(" stale")
			}
		}
		test = fmt.Appendf(test, "      - {series: %q, values: %q}\n", series, values.String()[1:])
	}
	test = append(test, "    promql_expr_test:"...)
	wantCount := func(alert string, first, last, count int) {
		if first <= last {
			test = fmt.Appendf(test, check, alert, last-first, last, count)
		}
	}
	for _, alert := range []string{jobFailing, jobOverdue} {
		var silentFrom int
		if span, fires := want[alert]; fires {
			wantCount(alert, 0, span[0]-1, 0)
			wantCount(alert, span[0], span[1], span[1]-span[0]+1)
			silentFrom = span[1] + 1
			if h.endsAtEdge {
				silentFrom++
			}
		}
		wantCount(alert, silentFrom, h.minutes-1, 0)
	}
	runPromtool(t, h.rules, test)
}

var errFailed = errors.New("the run has failed")

// The warning fires 15 minutes after the first retry has failed too. It lasts through further retries, until a success.
func TestJobAlerts_FailingRetries(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Hour, AtLeastOnce: true}, 2*time.Hour, func(h *history) {
		for minute := 0; minute < 40; minute += 5 {
			h.trigger(2, errFailed)
			h.until(minute + 5)
		}
		h.trigger(2, nil)
		h.until(50)
	}).wantAlerts(t, firing{jobFailing: {8 + 15, 42}})
}

// A single failure causes the warning if it is not retried, but not if the retry is slow and succeeds.
func TestJobAlerts_SingleFailure(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Hour, AtLeastOnce: true}, 2*time.Hour, func(h *history) {
		h.trigger(2, errFailed)
		h.until(5)
		h.trigger(30, nil)
		h.until(hour)
		h.trigger(2, errFailed)
		h.until(hour + 20)
	}).wantAlerts(t, firing{jobFailing: {hour + 3 + 15, hour + 20}})
}

// A run that hangs causes the page, 5 minutes after the last success has become too old.
func TestJobAlerts_Hang(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Hour}, 90*time.Minute, func(h *history) {
		h.trigger(2, nil)
		h.until(hour)
		h.trigger(24*hour, errFailed)
		h.until(2 * hour)
	}).wantAlerts(t, firing{jobOverdue: {3 + 90 + 5, 2 * hour}})
}

// A job that is never triggered causes the page, although no process lives for its maximum age.
func TestJobAlerts_NeverTriggered(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Minute}, 25*time.Hour, func(h *history) {
		h.until(3 * hour)
		h.deploy()
		h.until(27 * hour)
		h.deploy()
		h.until(28 * hour)
	}).wantAlerts(t, firing{jobOverdue: {25*hour + 1 + 5, 28 * hour}})
}

// A daily job with a period of a minute causes no alert while it runs, even if the server loses its status when
// Prometheus has known the job for more than its maximum age. The page comes only when a run is missing.
func TestJobAlerts_HealthyDailyJob(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Minute}, 25*time.Hour, func(h *history) {
		h.trigger(2, nil)
		h.until(24 * hour)
		h.trigger(2, nil)
		h.until(26 * hour)
		h.server.StopNode(0)
		h.until(26*hour + 2)
		h.server.StartNode(0)
		h.until(27 * hour)
		_, read := h.samples[h.series("redlock_job_active")][27*hour]
		_, known := h.samples[h.series(lastSuccess)][27*hour]
		require.Equal(h.t, "the status is empty after the restart", read && !known, true)
		h.deploy()
		h.until(50 * hour) // without the run of hour 48
	}).wantAlerts(t, firing{jobOverdue: {24*hour + 3 + 25*hour + 5, 50 * hour}})
}

// When no process is scraped, the warning ends within 10 minutes, and the page within 6.
func TestJobAlerts_NoProcess(t *testing.T) {
	t.Parallel()
	h := record(t, recipes.Job{Period: time.Minute}, 10*time.Minute, func(h *history) {
		h.trigger(2, errFailed)
		h.until(20)
		h.exit()
		h.until(40)
	})
	h.endsAtEdge = true
	h.wantAlerts(t, firing{jobFailing: {3 + 15, 20 + 9}, jobOverdue: {11 + 5, 20 + 5}})
}

// The runs and the successes of another deployment hold back neither alert.
func TestJobAlerts_Deployments(t *testing.T) {
	t.Parallel()
	for _, label := range []string{"cluster", "namespace"} {
		t.Run(label, func(t *testing.T) {
			t.Parallel()
			deployment := func(name string, minutes int, result error) *history {
				return record(t, recipes.Job{Period: time.Hour}, 100*time.Minute, func(h *history) {
					h.labels = fmt.Sprintf(", %s=%q", label, name)
					h.trigger(2, nil)
					h.until(hour)
					h.trigger(minutes, result)
					h.until(2 * hour)
				})
			}
			h := deployment("production", 2, errFailed)
			maps.Copy(h.samples, deployment("staging", 30, nil).samples)
			h.wantAlerts(t, firing{jobFailing: {hour + 3 + 15, 2 * hour}, jobOverdue: {3 + 100 + 5, 2 * hour}})
		})
	}
}

// Both alerts fire without a break if each run ends its process, which is scraped twice and then misses five scrapes.
// The warning counts from the second failure, because the first retry has time to recover.
func TestJobAlerts_CrashLoop(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Minute}, time.Hour, func(h *history) {
		for minute := 0; minute < 6*hour; minute += 7 {
			h.until(minute)
			h.trigger(1, errFailed)
			h.until(minute + 2)
			h.exit()
			h.until(minute + 7)
			h.deploy()
		}
	}).wantAlerts(t, firing{jobFailing: {9 + 15, 52 * 7}, jobOverdue: {64 + 5, 52 * 7}})
}

// A failed read of the status does not end the warning.
func TestJobAlerts_FailedRead(t *testing.T) {
	t.Parallel()
	record(t, recipes.Job{Period: time.Hour}, 2*time.Hour, func(h *history) {
		h.trigger(2, errFailed)
		h.until(20)
		h.server.PauseNode(0)
		h.until(21)
		h.server.ResumeNode(0)
		h.until(40)
		_, read := h.samples[h.series("redlock_job_consecutive_failures")][21]
		require.Equal(h.t, "the status was read during the pause", read, false)
	}).wantAlerts(t, firing{jobFailing: {3 + 15, 40}})
}

// A label that a rule engine adds to the recording rule changes neither the start of the page nor its end.
func TestJobAlerts_AddedLabel(t *testing.T) {
	t.Parallel()
	h := record(t, recipes.Job{Period: time.Minute}, time.Hour, func(h *history) {
		h.until(hour + 20)
		h.trigger(2, nil)
		h.until(2 * hour)
	})
	want := firing{jobOverdue: {hour + 1 + 5, hour + 22}}
	h.wantAlerts(t, want)

	const rule = "- record: job:redlock_job_fresh_since:seconds\n"
	require.Equal(t, "the number of recording rules", strings.Count(h.rules, rule), 1)
	h.rules = strings.Replace(h.rules, rule, rule+"        labels: {engine: a}\n", 1)
	h.wantAlerts(t, want)
}

// wantWeeklyPage checks that the page first fires in the given hour, for a job with a maximum age of 8 days that is
// scraped from hour 10. The successes are in promtool's notation. It has steps of an hour, because a history of that
// length would take most of a minute. The page therefore fires one step after it has become pending.
func wantWeeklyPage(t *testing.T, successes string, first int) {
	t.Helper()
	const test = `
rule_files: [alerts.yml]
evaluation_interval: 1h
tests:
  - interval: 1h
    input_series:
      - {series: 'redlock_job_max_age_seconds%[1]s', values: _x10 691200x300}
      - {series: 'redlock_job_last_success_timestamp_seconds%[1]s', values: _x10 %[2]s}
    promql_expr_test:
      - expr: sum(count_over_time(ALERTS{alertname=%[3]q, alertstate="firing"}[30d])) or vector(0)
        eval_time: %[4]dh
        exp_samples: [{labels: "{}", value: 1}]
      - expr: count(ALERTS{alertname=%[3]q, alertstate="firing"})
        eval_time: %[4]dh
        exp_samples: [{labels: "{}", value: 1}]
`
	const labels = `{job="billing", instance="1", redlock_job_name="export"}`
	runPromtool(t, readFile(t, alertsFile), fmt.Appendf(nil, test, labels, successes, jobOverdue, first))
}

// A weekly job that has never succeeded causes the page, once Prometheus has known it for its maximum age.
func TestJobAlerts_NewWeeklyJob(t *testing.T) {
	t.Parallel()
	wantWeeklyPage(t, "_x300", 10+8*24+2)
}

// A server that returns with an older success does not bring the page forward, even a week later. Here the success
// of hour 1 replaces that of hour 9.
func TestJobAlerts_OlderSuccess(t *testing.T) {
	t.Parallel()
	wantWeeklyPage(t, "32400x2 3600x300", 9+8*24+2)
}

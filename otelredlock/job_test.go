package otelredlock_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

const poll = 15 * time.Second

// gauges holds the values of one job, by the part of the metric's name that follows "redlock.job.".
type gauges map[string]int64

// observe observes a job with a maximum age of an hour, until the test ends. It needs fake time.
func (tel *telemetry) observe(job recipes.Job) (stop func()) {
	tel.t.Helper()
	stop, err := otelredlock.ObserveJob(job, time.Hour, otelredlock.WithMeterProvider(tel.meter))
	require.NoError(tel.t, err)
	tel.t.Cleanup(stop)
	synctest.Wait()
	return stop
}

// wantGauges checks all gauges of a job, once every other goroutine is blocked.
func (tel *telemetry) wantGauges(when, job string, want gauges) {
	tel.t.Helper()
	synctest.Wait()
	got := gauges{}
	for name, values := range tel.metrics() {
		if value, found := values["redlock.job.name="+job]; found {
			got[strings.TrimPrefix(name, "redlock.job.")] = value
		}
	}
	if !maps.Equal(got, want) {
		tel.t.Fatalf("the gauges of %s %s = %v, want %v", job, when, got, want)
	}
}

// runJob runs a job for a new key. The run takes the given time, and ends with result.
func runJob(t *testing.T, job recipes.Job, takes time.Duration, result error) {
	ran, err := job.RunKey(t.Context(), time.Now().String(), func(context.Context, *redlock.Lock) error {
		faketime.Sleep(takes)
		return result
	})
	if !ran || !errors.Is(err, result) {
		t.Errorf("RunKey = %v, %v, want true, %v", ran, err, result)
	}
}

func newJob(m *redlock.Manager, name string) recipes.Job {
	return recipes.Job{Manager: m, Name: name, Period: time.Hour}
}

// The gauges show the status at once, and then as of every 15th second. An unknown success is omitted.
func TestObserveJob_Status(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tel := newTelemetry(t)
		job := newJob(redlocktest.New(t, 3).Manager, "export")
		start := time.Now()
		untilPoll := func(n time.Duration) { faketime.Sleep(time.Until(start.Add(n * poll))) }
		tel.observe(job)
		idle := gauges{"max_age": 3600, "active": 0, "consecutive_failures": 0}
		tel.wantGauges("at the start", "export", idle)

		runJob(t, job, time.Second, errors.New("failed"))
		runJob(t, job, time.Second, errors.New("failed"))
		faketime.Sleep(time.Until(start.Add(poll - time.Millisecond)))
		tel.wantGauges("before the next read", "export", idle)
		untilPoll(1)
		tel.wantGauges("after two failures", "export", gauges{"max_age": 3600, "active": 0, "consecutive_failures": 2})

		ends := time.Now().Add(20 * time.Second).Unix()
		go runJob(t, job, 20*time.Second, nil)
		untilPoll(2)
		tel.wantGauges("in a run", "export", gauges{"max_age": 3600, "active": 1, "consecutive_failures": 2})
		untilPoll(3)
		tel.wantGauges("after a success", "export",
			gauges{"max_age": 3600, "active": 0, "consecutive_failures": 0, "last_success.timestamp": ends})

		runJob(t, job, time.Second, errors.New("failed"))
		untilPoll(4)
		tel.wantGauges("after another failure", "export",
			gauges{"max_age": 3600, "active": 0, "consecutive_failures": 1, "last_success.timestamp": ends})
	})
}

// Only the maximum age remains 25 seconds after the server has failed, even if the manager would wait longer for it.
// The other gauges return with the server.
func TestObserveJob_FailedRead(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fail, repair func(*redlocktest.Quorum, int)
	}{
		"crash": {(*redlocktest.Quorum).StopNode, (*redlocktest.Quorum).StartNode},
		"hang":  {(*redlocktest.Quorum).PauseNode, (*redlocktest.Quorum).ResumeNode},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tel := newTelemetry(t)
				q := redlocktest.New(t, 1)
				m, err := redlock.New(redlock.Config{Nodes: q.Nodes(), TTL: time.Hour, NodeTimeout: time.Minute})
				require.NoError(t, err)
				defer m.Close(t.Context())
				job := newJob(m, "export")
				runJob(t, job, 0, nil)
				tel.observe(job)
				tel.wantGauges("at the start", "export",
					gauges{"max_age": 3600, "active": 0, "consecutive_failures": 0, "last_success.timestamp": time.Now().Unix()})

				c.fail(q, 0)
				faketime.Sleep(25 * time.Second)
				tel.wantGauges("in the outage", "export", gauges{"max_age": 3600})

				c.repair(q, 0)
				faketime.Sleep(2 * poll)
				tel.wantMetric("redlock.job.active", counts{"redlock.job.name=export": 0})
			})
		})
	}
}

// With 20 jobs and a frozen server, neither ObserveJob, a collection nor stop takes any time.
func TestObserveJob_FrozenServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tel := newTelemetry(t)
		q := redlocktest.New(t, 1)
		require.NoError(t, q.Manager.Ping(t.Context()))
		q.PauseNode(0)
		start := time.Now()
		var stops []func()
		for i := range 20 {
			stops = append(stops, tel.observe(newJob(q.Manager, fmt.Sprint("job", i))))
		}
		for range 2 * poll / time.Second { // during the reads and between them
			all := tel.metrics()
			require.Equal(t, "the jobs with a maximum age", len(all["redlock.job.max_age"]), 20)
			require.Equal(t, "the jobs with a status", len(all["redlock.job.active"]), 0)
			faketime.Sleep(time.Second)
		}
		synctest.Wait() // until the third reads hang
		for _, stop := range stops {
			stop()
		}
		require.Equal(t, "the time beyond the sleeps", time.Since(start)-2*poll, 0)
	})
}

// stop removes only its own job, and may be called twice. The job can then be observed again.
// A poller that was left running would keep the test from ending.
func TestObserveJob_Stop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tel := newTelemetry(t)
		m := redlocktest.New(t, 1).Manager
		idle := gauges{"max_age": 3600, "active": 0, "consecutive_failures": 0}
		stop := tel.observe(newJob(m, "export"))
		tel.observe(newJob(m, "backup"))
		tel.wantGauges("before stop", "export", idle)
		stop()
		tel.wantGauges("after stop", "export", gauges{})
		tel.wantGauges("after the other's stop", "backup", idle)

		tel.observe(newJob(m, "export"))
		stop()
		tel.wantGauges("after a second call of the old stop", "export", idle)
	})
}

// A name that is not UTF-8 is quoted.
func TestObserveJob_BinaryName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tel := newTelemetry(t)
		tel.observe(newJob(redlocktest.New(t, 1).Manager, binary))
		require.Equal(t, "the jobs with a status", len(tel.metrics()["redlock.job.active"]), 1)
		tel.wantUTF8()
	})
}

// An invalid argument gives a ConfigError that names it.
func TestObserveJob_Invalid(t *testing.T) {
	t.Parallel()
	job := newJob(redlocktest.New(t, 1).Manager, "export")
	for _, c := range []struct {
		field  string
		job    recipes.Job
		maxAge time.Duration
		opts   []otelredlock.Option
	}{
		{"Manager", recipes.Job{Name: "export"}, time.Hour, nil},
		{"Name", recipes.Job{Manager: job.Manager}, time.Hour, nil},
		{"maxAge", job, 0, nil},
		{"maxAge", job, -time.Hour, nil},
		{"maxAge", job, 86400000, nil},
		{"opts[0]", job, time.Hour, []otelredlock.Option{nil}},
		{"WithMeterProvider", job, time.Hour, []otelredlock.Option{otelredlock.WithMeterProvider(nil)}},
	} {
		_, err := otelredlock.ObserveJob(c.job, c.maxAge, c.opts...)
		require.Equal(t, "the field", require.ErrorAs[*redlock.ConfigError](t, err).Field, c.field)
	}
}

var errNoGauges = errors.New("no gauges")

type gaugelessProvider struct{ noop.MeterProvider }

func (gaugelessProvider) Meter(string, ...metric.MeterOption) metric.Meter { return gaugelessMeter{} }

type gaugelessMeter struct{ noop.Meter }

func (gaugelessMeter) Float64ObservableGauge(
	string, ...metric.Float64ObservableGaugeOption,
) (metric.Float64ObservableGauge, error) {
	return nil, errNoGauges
}

// An error of the provider is returned, and leaves no poller that would keep the test from ending.
func TestObserveJob_ProviderError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		job := newJob(redlocktest.New(t, 1).Manager, "export")
		_, err := otelredlock.ObserveJob(job, time.Hour, otelredlock.WithMeterProvider(gaugelessProvider{}))
		require.ErrorIs(t, err, errNoGauges)
	})
}

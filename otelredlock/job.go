package otelredlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

const jobNameKey = attribute.Key("redlock.job.name")

const (
	pollInterval = 15 * time.Second
	pollTimeout  = 10 * time.Second // keeps a read that hangs from preserving old values
)

// ObserveJob reports the [recipes.Job.Status] of a job as gauges, until stop is called. Call it once for each job, in
// every process that triggers the job or only watches it. Jobs that share a provider need different names.
//
// The job is overdue if its last success is older than maxAge. Allow for the time between two runs, their duration and
// any retries, as with 25 hours for a daily job. The job's Period cannot replace maxAge, because it is not a schedule.
//
// A goroutine reads the status at once and then every 15 seconds, so a collection never waits for the nodes and never
// gets an error. The last success is omitted if none is known. Only maxAge is reported before the first read, and after
// one that has failed or has taken 10 seconds. To find the cause, call [recipes.Job.Status]. Those reads keep the
// status from expiring, also that of a job that no longer runs.
//
// The function stop removes the job from the gauges, ends the goroutine and waits for it. It may be called more than
// once. Call it even if the job's manager has been closed.
//
// ObserveJob returns a [*redlock.ConfigError] for an invalid argument. Any other error comes from the meter provider.
func ObserveJob(job recipes.Job, maxAge time.Duration, opts ...Option) (stop func(), err error) {
	switch {
	case job.Manager == nil:
		return nil, &redlock.ConfigError{Field: "Manager", Msg: "must not be nil"}
	case job.Name == "":
		return nil, &redlock.ConfigError{Field: "Name", Msg: "must not be empty"}
	case maxAge < time.Second: // or it probably lacks its unit
		return nil, &redlock.ConfigError{Field: "maxAge", Msg: fmt.Sprintf("expected 1s or more, got %v", maxAge)}
	}
	p, err := newProviders(opts)
	if err != nil {
		return nil, err
	}
	o := &jobObserver{job: job, maxAge: maxAge}
	registration, err := o.register(p.meter())
	if err != nil {
		return nil, fmt.Errorf("otelredlock: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var poller sync.WaitGroup
	poller.Go(func() { o.poll(ctx) })
	return sync.OnceFunc(func() {
		if err := registration.Unregister(); err != nil {
			otel.Handle(err)
		}
		cancel()
		poller.Wait()
	}), nil
}

// A jobObserver passes the status of a job from its poller to the collections.
type jobObserver struct {
	job    recipes.Job
	maxAge time.Duration
	status atomic.Pointer[recipes.Status] // nil unless the latest read has succeeded
}

// poll reads the status until ctx is canceled.
func (o *jobObserver) poll(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		o.status.Store(o.read(ctx))
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// read returns the status, or nil if it cannot be read in time.
func (o *jobObserver) read(ctx context.Context) *recipes.Status {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	status, err := o.job.Status(ctx)
	if err != nil {
		return nil
	}
	return &status
}

// register adds the job to the gauges, which all jobs of a meter share.
func (o *jobObserver) register(meter metric.Meter) (metric.Registration, error) {
	var failed error
	gauge := func(name, unit, description string) metric.Float64ObservableGauge {
		g, err := meter.Float64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
		failed = errors.Join(failed, err)
		return g
	}
	success := gauge("redlock.job.last_success.timestamp", "s", "Unix time at which the last successful run ended.")
	failures := gauge("redlock.job.consecutive_failures", "{run}",
		"Failed or interrupted runs since the last success. A run that is canceled repeatedly counts once.")
	active := gauge("redlock.job.active", "{run}", "1 while a run is in progress in any process, and otherwise 0.")
	maxAge := gauge("redlock.job.max_age", "s", "Age of the last success beyond which the job is overdue.")
	if failed != nil {
		return nil, failed
	}
	name := metric.WithAttributes(jobNameKey.String(text(o.job.Name)))
	return meter.RegisterCallback(func(_ context.Context, to metric.Observer) error {
		to.ObserveFloat64(maxAge, o.maxAge.Seconds(), name)
		status := o.status.Load()
		if status == nil {
			return nil
		}
		var running float64
		if status.LastRun.State == recipes.Running {
			running = 1
		}
		to.ObserveFloat64(active, running, name)
		to.ObserveFloat64(failures, float64(status.ConsecutiveFailures), name)
		if ended := status.LastSuccess.EndedAt; !ended.IsZero() {
			to.ObserveFloat64(success, float64(ended.Unix()), name)
		}
		return nil
	}, success, failures, active, maxAge)
}

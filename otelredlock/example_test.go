package otelredlock_test

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/metric"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// This example collects metrics and spans in memory. A service that has set the
// global providers can call Hooks without options.
func ExampleHooks() {
	// Setup: three in-memory nodes, and exporters that collect in memory.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	metrics, spans := sdkmetric.NewManualReader(), tracetest.NewInMemoryExporter()
	cfg := redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second}

	hooks, err := otelredlock.Hooks(
		otelredlock.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(metrics))),
		otelredlock.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))))
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(cfg, redlock.WithHooks(hooks))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)
	err = m.Do(ctx, "report", func(ctx context.Context, _ *redlock.Lock) error { return ctx.Err() })
	if err != nil {
		log.Println("the report failed:", err)
	}
	for _, span := range spans.GetSpans() {
		fmt.Print(span.Name, ":")
		for _, a := range span.Attributes {
			fmt.Printf(" %s=%s", a.Key, a.Value.AsString())
		}
		fmt.Println()
	}
	var all metricdata.ResourceMetrics
	if err := metrics.Collect(ctx, &all); err != nil {
		log.Fatal(err)
	}
	fmt.Println("the first metric:", all.ScopeMetrics[0].Metrics[0].Name)
	// Output:
	// redlock acquire: redlock.resource=report redlock.outcome=ok
	// redlock release: redlock.resource=report redlock.outcome=ok
	// the first metric: redlock.acquire.duration
}

// A second WithHooks would replace the first, so a hook of your own wraps the
// one that records the metrics.
func ExampleHooks_ownHook() {
	// Setup: three in-memory nodes.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	cfg := redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second}

	hooks, err := otelredlock.Hooks()
	if err != nil {
		log.Fatal(err)
	}
	record := hooks.Acquired
	hooks.Acquired = func(e redlock.LockEvent) {
		record(e)
		fmt.Println("acquired", e.Resource)
	}
	m, err := redlock.New(cfg, redlock.WithHooks(hooks))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)
	err = m.Do(ctx, "report", func(ctx context.Context, _ *redlock.Lock) error { return ctx.Err() })
	if err != nil {
		log.Println("the report failed:", err)
	}
	// Output: acquired report
}

// The hooks cannot know that an election should have a leader, or that a job is
// due. These two gauges show both, and docs/guide.md has an alerting rule for each.
//
// Both rules also fire if no process is running, and the job's rule if the job has never succeeded. The range
// in that rule keeps the last success of a process that has since restarted.
func Example_leaderAndJob() {
	// Setup: three in-memory nodes, and a reader that collects in memory.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	metrics := sdkmetric.NewManualReader()
	meter := sdkmetric.NewMeterProvider(sdkmetric.WithReader(metrics)).Meter("example.com/billing")

	election := recipes.NewElection(q.Manager, "scheduler")
	election.OnError = func(err error) { log.Println("election:", err) }
	_, err = meter.Int64ObservableGauge("scheduler.leader",
		metric.WithInt64Callback(func(_ context.Context, o metric.Int64Observer) error {
			if election.IsLeader() {
				o.Observe(1)
			} else {
				o.Observe(0)
			}
			return nil
		}))
	if err != nil {
		log.Fatal(err)
	}

	var lastSuccess atomic.Int64 // in Unix seconds; 0 until the job has succeeded in this process
	_, err = meter.Int64ObservableGauge("reminders.last_success", metric.WithUnit("s"),
		metric.WithInt64Callback(func(_ context.Context, o metric.Int64Observer) error {
			o.Observe(lastSuccess.Load())
			return nil
		}))
	if err != nil {
		log.Fatal(err)
	}

	show := func(when string) { // in place of a scrape
		var all metricdata.ResourceMetrics
		if err := metrics.Collect(ctx, &all); err != nil {
			log.Fatal(err)
		}
		fmt.Println(when)
		for _, m := range all.ScopeMetrics[0].Metrics {
			fmt.Println(" ", m.Name, "above 0:", m.Data.(metricdata.Gauge[int64]).DataPoints[0].Value > 0)
		}
	}
	show("at the start")

	job := recipes.Job{Manager: q.Manager, Name: "reminders", Period: time.Minute}
	_, err = job.Run(ctx, func(ctx context.Context, _ *redlock.Lock) error {
		// Send the reminders here, under this ctx, and return early if that fails.
		lastSuccess.Store(time.Now().Unix())
		return nil
	})
	if err != nil {
		log.Println("reminders:", err)
	}
	campaign, stop := context.WithCancel(ctx)
	defer stop()
	err = election.Run(campaign, func(ctx context.Context, _ *redlock.Lock) error {
		show("as the leader, after a run")
		stop()       // as a signal would
		<-ctx.Done() // do the leader's work until then
		return ctx.Err()
	})
	log.Println("no longer a candidate:", err)
	// Output:
	// at the start
	//   scheduler.leader above 0: false
	//   reminders.last_success above 0: false
	// as the leader, after a run
	//   scheduler.leader above 0: true
	//   reminders.last_success above 0: true
}

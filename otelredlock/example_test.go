package otelredlock_test

import (
	"context"
	"fmt"
	"log"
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

// alerts.yml has a warning for a job that keeps failing, and a page for one that is overdue.
// A service that has set the global provider can call ObserveJob without options.
func ExampleObserveJob() {
	// Setup: three in-memory nodes, and a reader that collects in memory.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	metrics := sdkmetric.NewManualReader()
	provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(metrics))

	job := recipes.Job{Manager: q.Manager, Name: "export", Period: time.Minute} // triggered once a day
	stop, err := otelredlock.ObserveJob(job, 25*time.Hour, otelredlock.WithMeterProvider(provider))
	if err != nil {
		log.Fatal(err)
	}
	defer stop()

	var all metricdata.ResourceMetrics
	if err := metrics.Collect(ctx, &all); err != nil { // in place of a scrape
		log.Fatal(err)
	}
	for _, m := range all.ScopeMetrics[0].Metrics {
		if m.Name == "redlock.job.max_age" { // the other gauges appear when the status has been read
			fmt.Println(m.Name, m.Data.(metricdata.Gauge[float64]).DataPoints[0].Value, m.Unit)
		}
	}
	// Output: redlock.job.max_age 90000 s
}

// The hooks cannot know that an election should have a leader. This gauge shows whether it has one.
// docs/guide.md has an alerting rule for it, which also fires if no process is running.
func Example_leader() {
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

	campaign, stop := context.WithCancel(ctx)
	defer stop()
	err = election.Run(campaign, func(ctx context.Context, _ *redlock.Lock) error {
		show("as the leader")
		stop()       // as a signal would
		<-ctx.Done() // do the leader's work until then
		return ctx.Err()
	})
	log.Println("no longer a candidate:", err)
	// Output:
	// at the start
	//   scheduler.leader above 0: false
	// as the leader
	//   scheduler.leader above 0: true
}

package otelredlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// This example collects metrics and spans in memory. A service that has set the
// global providers can call Hooks without options.
func ExampleHooks() {
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	metrics, spans := sdkmetric.NewManualReader(), tracetest.NewInMemoryExporter()

	hooks, err := otelredlock.Hooks(
		otelredlock.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(metrics))),
		otelredlock.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))))
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second}, redlock.WithHooks(hooks))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}
	_, err = m.TryLock(ctx, "report")
	fmt.Println("the second caller finds it taken:", errors.Is(err, redlock.ErrTaken))
	for _, span := range spans.GetSpans() {
		fmt.Print(span.Name, ":")
		for _, a := range span.Attributes {
			fmt.Printf(" %s=%s", a.Key, a.Value.AsString())
		}
		fmt.Println()
	}
	if err := m.Close(ctx); err != nil {
		log.Fatal(err)
	}
	var all metricdata.ResourceMetrics
	if err := metrics.Collect(ctx, &all); err != nil {
		log.Fatal(err)
	}
	fmt.Println("the first metric:", all.ScopeMetrics[0].Metrics[0].Name)
	// Output:
	// the second caller finds it taken: true
	// redlock acquire: redlock.resource=report redlock.outcome=ok
	// redlock acquire: redlock.resource=report redlock.outcome=taken
	// the first metric: redlock.acquire.duration
}

// A second WithHooks would replace the first, so a hook of your own wraps the
// one that records the metrics.
func ExampleHooks_ownHook() {
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()

	hooks, err := otelredlock.Hooks()
	if err != nil {
		log.Fatal(err)
	}
	record := hooks.Acquired
	hooks.Acquired = func(e redlock.LockEvent) {
		record(e)
		fmt.Println("acquired", e.Resource)
	}
	cfg := redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second} // the timeout is for slow test machines
	m, err := redlock.New(cfg, redlock.WithHooks(hooks))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}
	// Output: acquired report
}

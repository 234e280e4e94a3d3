package otelredlock_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/redlock"
)

// counts holds the number of measurements, or the value of a counter or gauge, by attributes.
type counts map[string]int64

// telemetry collects the metrics and spans of its hooks in memory.
type telemetry struct {
	t      *testing.T
	hooks  redlock.Hooks
	reader *sdkmetric.ManualReader
	meter  *sdkmetric.MeterProvider
	spans  *tracetest.InMemoryExporter
	tracer *sdktrace.TracerProvider
}

func providers() *telemetry {
	reader, spans := sdkmetric.NewManualReader(), tracetest.NewInMemoryExporter()
	return &telemetry{
		reader: reader, meter: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)),
		spans: spans, tracer: sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans)),
	}
}

func newTelemetry(t *testing.T) *telemetry {
	t.Helper()
	tel := providers()
	hooks, err := otelredlock.Hooks(otelredlock.WithMeterProvider(tel.meter), otelredlock.WithTracerProvider(tel.tracer))
	require.NoError(t, err)
	tel.t, tel.hooks = t, hooks
	return tel
}

func (tel *telemetry) collect() []metricdata.Metrics {
	tel.t.Helper()
	var all metricdata.ResourceMetrics
	require.NoError(tel.t, tel.reader.Collect(context.Background(), &all))
	if len(all.ScopeMetrics) == 0 {
		return nil
	}
	return all.ScopeMetrics[0].Metrics
}

// metrics returns the metrics that have a value, by name.
func (tel *telemetry) metrics() map[string]counts {
	tel.t.Helper()
	all := map[string]counts{}
	for _, m := range tel.collect() {
		all[m.Name] = counts{}
		key := func(set attribute.Set) string { return set.Encoded(attribute.DefaultEncoder()) }
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range data.DataPoints {
				all[m.Name][key(p.Attributes)] = p.Value
			}
		case metricdata.Gauge[float64]:
			for _, p := range data.DataPoints {
				all[m.Name][key(p.Attributes)] = int64(p.Value)
			}
		case metricdata.Histogram[float64]:
			for _, p := range data.DataPoints {
				all[m.Name][key(p.Attributes)] = int64(p.Count)
			}
		}
	}
	return all
}

func (tel *telemetry) wantMetric(name string, want counts) {
	tel.t.Helper()
	if got := tel.metrics()[name]; !maps.Equal(got, want) {
		tel.t.Fatalf("%s = %v, want %v", name, got, want)
	}
}

// wantSpans counts the spans by name, status and error.type. Each must be a client's,
// a child of parent, and name its resource.
func (tel *telemetry) wantSpans(parent trace.SpanContext, want counts) {
	tel.t.Helper()
	got := counts{}
	for _, span := range tel.spans.GetSpans() {
		name := fmt.Sprint(span.Name, " ", span.Status.Code)
		if len(span.Attributes) > 1 {
			name += " " + span.Attributes[1].Value.AsString()
		}
		got[name]++
		if span.Parent.SpanID() != parent.SpanID() || span.SpanKind != trace.SpanKindClient ||
			span.Attributes[0].Key != "redlock.resource" || span.Attributes[0].Value.AsString() == "" {
			tel.t.Errorf("%s = %+v, want a client span of the parent with a resource", name, span)
		}
	}
	if !maps.Equal(got, want) {
		tel.t.Errorf("got the spans %v, want %v", got, want)
	}
}

// comment returns the matches of the first group of pattern in the package comment.
func comment(t *testing.T, pattern string) (all []string) {
	t.Helper()
	text, err := os.ReadFile("doc.go")
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		all = append(all, match[1])
	}
	slices.Sort(all)
	return all
}

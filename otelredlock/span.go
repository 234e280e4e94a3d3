package otelredlock

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/redlock-go/redlock/redlock"
)

const resourceKey = attribute.Key("redlock.resource")

// span records the span of a completed call. Attributes are set at the start so
// that samplers can use them. The kind is Client, as for database calls:
// https://opentelemetry.io/docs/specs/semconv/db/database-spans/
func (r *recorder) span(name string, e redlock.LockEvent, o *outcome) {
	end := time.Now()
	_, span := r.tracer.Start(e.Context, name,
		trace.WithTimestamp(end.Add(-e.Duration)),
		trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(resourceKey.String(text(e.Resource))), trace.WithAttributes(o.attributes...))
	if o.failed && span.IsRecording() {
		span.SetStatus(codes.Error, text(e.Err.Error()))
	}
	span.End(trace.WithTimestamp(end))
}

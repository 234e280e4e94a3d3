package otelredlock

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/redlock-go/redlock/redlock"
)

const scope = "github.com/redlock-go/redlock/otelredlock"

// An Option configures [Hooks] or [ObserveJob].
type Option interface{ option(*providers) error }

type optionFunc func(*providers) error

func (f optionFunc) option(p *providers) error { return f(p) }

// providers holds the result of applying the options.
type providers struct {
	meters  metric.MeterProvider
	tracers trace.TracerProvider
}

func newProviders(opts []Option) (*providers, error) {
	p := &providers{meters: otel.GetMeterProvider(), tracers: otel.GetTracerProvider()}
	for i, opt := range opts {
		if opt == nil {
			return nil, &redlock.ConfigError{Field: fmt.Sprintf("opts[%d]", i), Msg: "must not be nil"}
		}
		if err := opt.option(p); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *providers) meter() metric.Meter {
	return p.meters.Meter(scope, metric.WithSchemaURL(semconv.SchemaURL))
}

// WithMeterProvider sets the provider used to create metrics. The default is
// the global provider, even if it is set after the call to [Hooks] or [ObserveJob].
func WithMeterProvider(provider metric.MeterProvider) Option {
	return optionFunc(func(p *providers) error {
		p.meters = provider
		return given(provider != nil, "WithMeterProvider")
	})
}

// WithTracerProvider sets the provider used to create spans. The default is the
// global provider, even if it is set after the call to [Hooks].
func WithTracerProvider(provider trace.TracerProvider) Option {
	return optionFunc(func(p *providers) error {
		p.tracers = provider
		return given(provider != nil, "WithTracerProvider")
	})
}

func given(is bool, option string) error {
	if is {
		return nil
	}
	return &redlock.ConfigError{Field: option, Msg: "must not be nil; omit the option to use the global provider"}
}

// Hooks returns hooks that record metrics and spans, for use with
// [redlock.WithHooks]. Share them among all Managers of a process: hooks from
// separate calls write to the same instruments, so a shared node's status would
// be counted twice.
//
// Hooks returns a [*redlock.ConfigError] for an invalid option. Any other error
// comes from the meter provider.
func Hooks(opts ...Option) (redlock.Hooks, error) {
	p, err := newProviders(opts)
	if err != nil {
		return redlock.Hooks{}, err
	}
	i, err := newInstruments(p.meter())
	if err != nil {
		return redlock.Hooks{}, fmt.Errorf("otelredlock: %w", err)
	}
	r := &recorder{
		instruments: i,
		tracer:      p.tracers.Tracer(scope, trace.WithSchemaURL(semconv.SchemaURL)),
	}
	r.startCounters()
	n := &nodes{instruments: i, votes: make(map[string]bool)}
	return redlock.Hooks{
		Acquired: r.acquired,
		Refused:  r.refused,
		Waited:   r.waited,
		Extended: r.extended,
		Released: r.released,
		Renewed:  r.renewed,
		Lost:     r.lost,
		NodeUp:   func(e redlock.NodeEvent) { n.turned(e.Node, true) },
		NodeDown: func(e redlock.NodeEvent) { n.turned(e.Node, false) },

		NodeRejected: n.rejected,
	}, nil
}

// recorder converts lock events to measurements and spans.
type recorder struct {
	*instruments
	tracer trace.Tracer
	first  sync.Once
}

// startCounters records a 0 in each counter of locks, because Prometheus sees no
// increase in one that starts at 1. The first acquisition repeats this, because
// the global provider may be set after Hooks returns.
func (r *recorder) startCounters() {
	ctx := context.Background()
	r.held.Add(ctx, 0)
	r.losses.Add(ctx, 0, expired.measured)
	r.losses.Add(ctx, 0, lost.measured)
	r.quorumFailures.Add(ctx, 0)
}

func (r *recorder) acquired(e redlock.LockEvent) {
	r.first.Do(r.startCounters)
	r.held.Add(e.Context, 1)
	r.called(r.acquire, "redlock acquire", e)
}

func (r *recorder) refused(e redlock.LockEvent) {
	if isQuorumFailure(e.Err) {
		r.quorumFailures.Add(e.Context, 1)
	}
	r.called(r.acquire, "redlock acquire", e)
}

func (r *recorder) waited(e redlock.LockEvent) {
	measure(e.Context, r.wait, e.Duration, outcomeOf(e.Err))
}

func (r *recorder) extended(e redlock.LockEvent) { r.called(r.extend, "redlock extend", e) }

func (r *recorder) renewed(e redlock.LockEvent) {
	measure(e.Context, r.renewal, e.Duration, outcomeOf(e.Err))
}

// released records a lock released by its holder or by Close.
func (r *recorder) released(e redlock.LockEvent) {
	end := ok
	if errors.Is(e.Err, redlock.ErrLost) { // the release found the lock already lost
		end = lost
	}
	r.over(e, end)
	if e.Duration == 0 {
		return // there was no Unlock call to measure
	}
	r.called(r.release, "redlock release", e)
}

// lost records a lock that expired or was lost before release.
func (r *recorder) lost(e redlock.LockEvent) { r.over(e, outcomeOf(e.Err)) }

// over records the end of a hold. It runs once per lock, because the Manager
// reports either Released or Lost, never both.
func (r *recorder) over(e redlock.LockEvent, end *outcome) {
	r.held.Add(e.Context, -1)
	measure(e.Context, r.hold, e.Held, end)
	if end.failed {
		r.losses.Add(e.Context, 1, end.measured)
	}
}

// called records the duration and span of a completed call.
func (r *recorder) called(duration metric.Float64Histogram, name string, e redlock.LockEvent) {
	o := outcomeOf(e.Err)
	measure(e.Context, duration, e.Duration, o)
	r.span(name, e, o)
}

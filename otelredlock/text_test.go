package otelredlock_test

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

const binary = "id:\xff\xc3"

// wantUTF8 checks every text of the spans, and the attributes of every metric.
func (tel *telemetry) wantUTF8() {
	tel.t.Helper()
	var texts []string
	add := func(attributes []attribute.KeyValue) {
		for _, a := range attributes {
			texts = append(texts, string(a.Key), a.Value.AsString())
			texts = append(texts, a.Value.AsStringSlice()...)
		}
	}
	for _, span := range tel.spans.GetSpans() {
		texts = append(texts, span.Name, span.Status.Description)
		add(span.Attributes)
		for _, event := range span.Events {
			texts = append(texts, event.Name)
			add(event.Attributes)
		}
	}
	for _, m := range tel.collect() {
		for _, point := range reflect.ValueOf(m.Data).FieldByName("DataPoints").Seq2() {
			set := point.FieldByName("Attributes").Interface().(attribute.Set)
			add(set.ToSlice())
		}
	}
	require.Equal(tel.t, "has recorded a text", len(texts) > 0, true)
	for _, text := range texts {
		if !utf8.ValidString(text) {
			tel.t.Errorf("recorded %q, want UTF-8", text)
		}
	}
}

// No hook records invalid UTF-8, whatever its event contains.
func TestText_EveryHook(t *testing.T) {
	t.Parallel()
	for field := range reflect.TypeFor[redlock.Hooks]().Fields() {
		t.Run(field.Name, func(t *testing.T) {
			tel := newTelemetry(t)
			err := errors.New(binary)
			switch hook := reflect.ValueOf(tel.hooks).FieldByIndex(field.Index).Interface().(type) {
			case func(redlock.LockEvent):
				hook(redlock.LockEvent{Context: t.Context(), Resource: binary, Carry: binary, Duration: 1, Err: err})
			case func(redlock.NodeEvent):
				hook(redlock.NodeEvent{Node: binary, Err: err})
			default:
				t.Fatalf("no event for a %T", hook)
			}
			tel.wantUTF8()
		})
	}
}

// A manager's calls record only UTF-8, with a binary name, owner note, carry value and cause of cancellation.
func TestText_Manager(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tel := newTelemetry(t)
		m, err := redlock.New(redlock.Config{Nodes: redlocktest.New(t, 1).Nodes()}, redlock.WithHooks(tel.hooks))
		require.NoError(t, err)
		defer m.Close(t.Context())
		lock, err := m.TryLock(t.Context(), binary, redlock.WithCarry(binary), redlock.WithOwnerNote(binary))
		require.NoError(t, err)
		require.NoError(t, lock.Extend(t.Context(), 0))
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New(binary))
		defer cancel()
		_, err = m.Lock(ctx, binary)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NoError(t, lock.Unlock(t.Context()))
		require.Equal(t, "spans", len(tel.spans.GetSpans()), 4)
		tel.wantUTF8()
	})
}

// Valid text is recorded as it is. Other text is quoted, so that different names stay different.
func TestText_Quoted(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"caf\u00e9 \"\uFFFD\"\n": "caf\u00e9 \"\uFFFD\"\n",
		"caf\u00e9:\xfe":         `"café:\xfe"`,
		"caf\u00e9:\xff":         `"café:\xff"`,
		"\xed\xa0\x80":           `"\xed\xa0\x80"`, // a surrogate
	} {
		tel := newTelemetry(t)
		tel.hooks.Refused(redlock.LockEvent{Context: t.Context(), Resource: text, Err: errors.New(text)})
		span := tel.spans.GetSpans()[0]
		require.Equal(t, "redlock.resource", span.Attributes[0].Value.AsString(), want)
		require.Equal(t, "the status description", span.Status.Description, want)
	}
}

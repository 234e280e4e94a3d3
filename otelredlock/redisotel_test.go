package otelredlock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/extra/redisotel/v9"
	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// Without the provider of ExampleHooks_redisotel, a pipeline is a trace of its own that shows the
// token, as docs/migrating.md warns.
func TestRedisotel_Default(t *testing.T) {
	t.Parallel()
	client := clientOf(redlocktest.New(t, 1))
	defer client.Close()
	recorder := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	require.NoError(t, redisotel.InstrumentTracing(client, redisotel.WithTracerProvider(provider)))
	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}, NodeTimeout: 5 * time.Second})
	require.NoError(t, err)
	defer m.Close(context.Background())

	ctx, request := provider.Tracer("test").Start(t.Context(), "request")
	defer request.End()
	lock, err := m.TryLock(ctx, "orders")
	require.NoError(t, err)
	require.Eventually(t, func() error {
		for _, span := range recorder.Ended() {
			for _, a := range span.Attributes() {
				showsToken := strings.Contains(a.Value.AsString(), lock.Token())
				if showsToken && strings.HasPrefix(span.Name(), "redis.pipeline") && !span.Parent().IsValid() {
					return nil
				}
			}
		}
		return errors.New("no pipeline span without a parent shows the token")
	})
}

// clientOf returns a go-redis client for the first node of q.
func clientOf(q *redlocktest.Quorum) *redis.Client {
	node := q.Nodes()[0]
	return redis.NewClient(&redis.Options{Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return node.Dialer(ctx, network, fmt.Sprint(node.Host, ":", node.Port))
	}})
}

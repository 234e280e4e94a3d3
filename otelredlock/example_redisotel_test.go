package otelredlock_test

import (
	"context"
	"fmt"
	"log"
	"net"

	"github.com/redis/go-redis/extra/redisotel/v9"
	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// This example shares a client that redisotel traces. The request's trace has the
// spans of the lock and of the application's commands, and no other trace is recorded.
// The application's own commands outside a trace are not recorded either. To keep those,
// give the manager an address, or a second client without redisotel.
func ExampleHooks_redisotel() {
	// Setup: a server, a client, and a provider that records in memory.
	q, err := redlocktest.Start(1)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	node := q.Nodes()[0]
	client := redis.NewClient(&redis.Options{Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return node.Dialer(ctx, network, fmt.Sprint(node.Host, ":", node.Port))
	}})
	defer client.Close()
	processor := tracetest.NewSpanRecorder()
	defer func() {
		spans := processor.Ended()
		for _, root := range spans {
			if root.Parent().IsValid() {
				continue
			}
			fmt.Println(root.Name())
			for _, span := range spans {
				if span.Parent().SpanID() == root.SpanContext().SpanID() {
					fmt.Println(" ", span.Name())
				}
			}
		}
	}()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(processor))

	// redisotel gets a provider that never starts a trace, but exports like the service's own.
	childrenOnly := sdktrace.NewTracerProvider(
		sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.NeverSample())),
		sdktrace.WithSpanProcessor(processor), // also pass the same WithResource
	)
	if err := redisotel.InstrumentTracing(client, redisotel.WithTracerProvider(childrenOnly)); err != nil {
		log.Fatal(err)
	}
	hooks, err := otelredlock.Hooks(otelredlock.WithTracerProvider(provider))
	if err != nil {
		log.Fatal(err)
	}
	cfg := redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}, KeyPrefix: "lock:"}
	m, err := redlock.New(cfg, redlock.WithHooks(hooks))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())

	ctx, request := provider.Tracer("shop").Start(context.Background(), "POST /orders")
	defer request.End()
	err = m.Do(ctx, "orders", func(ctx context.Context, _ *redlock.Lock) error {
		return client.Incr(ctx, "order-number").Err()
	})
	if err != nil {
		log.Println("order failed:", err)
	}
	// Output:
	// POST /orders
	//   redlock acquire
	//   incr
	//   redlock release
}

// Service is a small HTTP service that pays invoices. Each payment holds the lock of its invoice,
// so several instances can work on one database. docs/guide.md explains the code.
//
//	go run -C examples/service .
//	curl -X POST localhost:8080/invoices/42/pay
//	curl localhost:8080/invoices/42
//	curl localhost:8080/invoices/42/document
//	curl localhost:8080/metrics
//
// The metrics show its locks, its nodes and the status of its job, for the rules in otelredlock/alerts.yml.
//
// It reads three environment variables:
//
//	REDLOCK_NODES  the Redis servers, such as redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3.
//	               Without it, the service uses nodes in its own memory.
//	CACHE_URL      one Redis server for the cache, in the syntax of [redis.ParseURL], such as redis://10.0.0.4.
//	               Its user needs access to the entries' keys, as with ~document:*. It must not be a member
//	               of a cluster, or become a replica in a failover. It may be one of the nodes only if all
//	               entries fit into its memory, because the locks of payments need the policy noeviction.
//	               Without it, each instance has a cache in its own memory.
//	ADDR           the address to listen on. The default is localhost:8080.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// maxShutdown is how long the work in progress may take at shutdown.
const maxShutdown = 20 * time.Second

func main() {
	logger := slog.New(slog.NewTextHandler(os.Stderr, nil))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if err := run(ctx, logger); err != nil {
		logger.Error("the service has failed", "error", err)
		os.Exit(1)
	}
}

// run starts the service, and shuts it down when ctx is canceled.
func run(ctx context.Context, logger *slog.Logger) error {
	nodes, err := configuredNodes(logger)
	if err != nil {
		return err
	}
	cache, closeCache, err := configuredCache(logger)
	if err != nil {
		return err
	}
	defer closeCache() // after serve has waited for the requests
	if err := exportMetrics(); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("ADDR"), "localhost:8080"))
	if err != nil {
		return err
	}
	m, err := newManager(ctx, nodes, logger)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	s := &service{locks: m, ledger: newMemoryLedger(), cache: cache, logger: logger}
	stopObserving, err := otelredlock.ObserveJob(s.remindersJob(), 5*time.Minute) // it is overdue after a few periods
	if err != nil {
		return errors.Join(err, listener.Close(), m.Close(ctx))
	}
	defer stopObserving()
	logger.Info("listening", "addr", listener.Addr())
	return s.serve(ctx, listener)
}

// exportMetrics sets the global meter provider, so that /metrics serves the metrics of the locks and of the job.
// Call it before the manager's first call, or the metrics miss the first state of each node.
func exportMetrics() error {
	exporter, err := prometheus.New()
	if err != nil {
		return err
	}
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(exporter)))
	return nil
}

// configuredNodes returns the nodes in REDLOCK_NODES. The default exists only so that the example
// runs without a server. Remove it from a real service, whose instances would not exclude each other.
func configuredNodes(logger *slog.Logger) ([]redlock.Node, error) {
	if uris, set := os.LookupEnv("REDLOCK_NODES"); set {
		nodes, err := redlock.ParseNodes(uris)
		if err != nil {
			return nil, fmt.Errorf("REDLOCK_NODES: %w", err)
		}
		return nodes, nil
	}
	logger.Warn("REDLOCK_NODES is not set, so the locks are in memory and do not exclude other instances")
	quorum, err := redlocktest.Start(3) // it lasts until the process exits
	if err != nil {
		return nil, err
	}
	return quorum.Nodes(), nil
}

// configuredCache returns the cache at CACHE_URL, or else one in memory.
// It does not connect, so the service also starts while that server is down.
func configuredCache(logger *slog.Logger) (c cache, closeCache func(), err error) {
	rawURL, set := os.LookupEnv("CACHE_URL")
	if !set {
		return new(memoryCache), func() {}, nil
	}
	options, err := cacheOptions(rawURL)
	if err != nil {
		return nil, nil, fmt.Errorf("CACHE_URL: %w", err)
	}
	client := redis.NewClient(options)
	return &redisCache{client: client, logger: logger}, func() { _ = client.Close() }, nil
}

// newManager returns the manager that the whole process shares.
func newManager(ctx context.Context, nodes []redlock.Node, logger *slog.Logger) (*redlock.Manager, error) {
	hooks, err := otelredlock.Hooks() // optional metrics
	if err != nil {
		return nil, err
	}
	cfg := redlock.Config{Nodes: nodes, KeyPrefix: "lock:"}
	m, err := redlock.New(cfg, redlock.WithLogger(logger), redlock.WithHooks(hooks))
	if err != nil {
		return nil, err
	}
	err = m.Ping(ctx)
	if _, misconfigured := errors.AsType[*redlock.ConfigError](err); misconfigured {
		return nil, errors.Join(err, m.Close(ctx)) // a wrong password, for example
	}
	if err != nil {
		logger.Warn("starting without a quorum", "error", err) // the manager reconnects by itself
	}
	return m, nil
}

// serve runs the HTTP server and the scheduled job until ctx is canceled, and then shuts down.
func (s *service) serve(ctx context.Context, listener net.Listener) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	server := &http.Server{Handler: s.routes(), ReadHeaderTimeout: 5 * time.Second}
	jobDone := make(chan struct{})
	go func() {
		defer close(jobDone)
		s.sendReminders(ctx)
	}()
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()

	var err error
	select {
	case <-ctx.Done():
	case err = <-failed:
		stop()
	}
	return errors.Join(err, s.shutDown(server, jobDone))
}

// shutDown waits for the requests and the job, and then closes the manager.
// If they outlast maxShutdown, it leaves their locks to expire.
func (s *service) shutDown(server *http.Server, jobDone <-chan struct{}) error {
	grace, cancel := context.WithTimeout(context.Background(), maxShutdown)
	defer cancel()
	if err := server.Shutdown(grace); err != nil {
		return fmt.Errorf("waiting for the requests: %w", err)
	}
	select {
	case <-jobDone:
	case <-grace.Done():
		return fmt.Errorf("waiting for the job: %w", grace.Err())
	}
	if err := s.locks.Close(context.Background()); err != nil {
		s.logger.Warn("some keys are left to expire", "error", err)
	}
	return nil
}

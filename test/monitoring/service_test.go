//go:build full

// Package monitoring_test runs the dashboard and the alerts on a real Prometheus. Each test has its own, which
// scrapes one service on three real servers through OpenTelemetry's exporter. The timing of the alerts is tested
// with promtool, in simulated time.
package monitoring_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/metric"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/otelredlock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const root = "../.."

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	require.NoError(t, err)
	return string(text)
}

// A service is a process that is monitored as the guide says. It makes no call until the test does.
type service struct {
	t        *testing.T
	servers  []*servers.Server
	hooks    redlock.Hooks
	manager  *redlock.Manager
	registry *client.Registry
	provider *sdkmetric.MeterProvider
	endpoint *httptest.Server

	election    *recipes.Election
	stopLeading func()

	job           recipes.Job
	stopObserving func()
}

func startService(t *testing.T) *service {
	t.Helper()
	s := &service{t: t, servers: servers.StartN(t, servers.Default, 3, servers.Options{})}
	s.registry = client.NewRegistry()
	s.provider = newProvider(t, s.registry)
	var err error
	s.hooks, err = otelredlock.Hooks(otelredlock.WithMeterProvider(s.provider))
	require.NoError(t, err)
	s.manager = s.newManager()
	s.election = recipes.NewElection(s.manager, "scheduler")
	s.addLeaderGauge()
	s.job = recipes.Job{Manager: s.manager, Name: "reminders", Period: time.Minute}
	s.stopObserving = func() {}
	s.endpoint = httptest.NewServer(promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}))
	t.Cleanup(s.endpoint.Close)
	return s
}

// newProvider returns a provider that exports its metrics to registry.
func newProvider(t *testing.T, registry *client.Registry) *sdkmetric.MeterProvider {
	t.Helper()
	reader, err := exporter.New(exporter.WithRegisterer(registry))
	require.NoError(t, err)
	return sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
}

// newManager returns a manager with the service's hooks. A slow machine causes no incident in it.
func (s *service) newManager() *redlock.Manager {
	s.t.Helper()
	cfg := redlock.Config{TTL: time.Hour, NodeTimeout: require.Deadline}
	for _, server := range s.servers {
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: "127.0.0.1", Port: server.Port, ConnectTimeout: require.Deadline})
	}
	m, err := redlock.New(cfg, redlock.WithHooks(s.hooks))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { m.Close(context.Background()) }) // fails if the test has stopped a server
	return m
}

// addLeaderGauge adds the gauge of Example_leader, which cannot be imported.
func (s *service) addLeaderGauge() {
	s.t.Helper()
	const name = "scheduler.leader"
	declaration := fmt.Sprintf("Int64ObservableGauge(%q,\n", name)
	example := readFile(s.t, "otelredlock/example_test.go")
	require.Equal(s.t, "the Example has "+declaration, strings.Contains(example, declaration), true)
	_, err := s.provider.Meter("billing").Int64ObservableGauge(name,
		metric.WithInt64Callback(func(_ context.Context, o metric.Int64Observer) error {
			if s.election.IsLeader() {
				o.Observe(1)
			} else {
				o.Observe(0)
			}
			return nil
		}))
	require.NoError(s.t, err)
}

// lead returns when the service is the leader.
func (s *service) lead() {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	elected := make(chan struct{}, 1)
	var campaign sync.WaitGroup
	campaign.Go(func() {
		s.election.Run(ctx, func(ctx context.Context, _ *redlock.Lock) error {
			elected <- struct{}{}
			<-ctx.Done()
			return nil
		})
	})
	s.stopLeading = func() {
		cancel()
		campaign.Wait()
	}
	s.t.Cleanup(s.stopLeading)
	require.Receive(s.t, "the election", elected)
}

// runJob makes a run of the job that ends with result.
func (s *service) runJob(result error) {
	s.t.Helper()
	ran, err := s.job.RunKey(s.t.Context(), fmt.Sprint(result), func(context.Context, *redlock.Lock) error {
		return result
	})
	require.ErrorIs(s.t, err, result)
	require.Equal(s.t, "the job ran", ran, true)
}

// observeJob returns when the gauges show the job's current status. It replaces an earlier observer, whose next read
// could be 15 seconds away.
func (s *service) observeJob(maxAge time.Duration) {
	s.t.Helper()
	s.stopObserving()
	stop, err := otelredlock.ObserveJob(s.job, maxAge, otelredlock.WithMeterProvider(s.provider))
	require.NoError(s.t, err)
	s.t.Cleanup(stop)
	s.stopObserving = stop
	require.Eventually(s.t, func() error {
		families, err := s.registry.Gather()
		require.NoError(s.t, err)
		for _, family := range families {
			if family.GetName() == "redlock_job_active" {
				return nil
			}
		}
		return errors.New("the status has not been read")
	})
}

// work makes the service healthy, and connects it to every node.
func (s *service) work() {
	s.t.Helper()
	require.NoError(s.t, s.manager.Ping(s.t.Context()))
	s.lead()
	s.runJob(nil)
	s.observeJob(time.Hour)
}

// contend lets two managers compete for one lock. Some callers give up, at any point of their call.
func (s *service) contend() {
	var callers sync.WaitGroup
	for _, m := range []*redlock.Manager{s.manager, s.manager, s.newManager(), s.newManager()} {
		callers.Go(func() {
			for i := range 100 {
				err := m.Do(s.t.Context(), "invoice", func(ctx context.Context, _ *redlock.Lock) error {
					impatient, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(i)*5*time.Microsecond)
					defer cancel()
					if _, err := m.TryLock(impatient, "invoice"); err == nil {
						return errors.New("two holders")
					}
					return nil
				})
				if err != nil {
					s.t.Errorf("Do = %v, want nil", err)
				}
			}
		})
	}
	callers.Wait()
}

// The incidents.

func (s *service) loseLock() {
	s.t.Helper()
	lock, err := s.manager.TryLock(s.t.Context(), "invoice", redlock.WithToken("waits for all nodes"))
	require.NoError(s.t, err)
	for _, server := range s.servers {
		require.NoError(s.t, server.Client.Del(s.t.Context(), "invoice").Err())
	}
	require.ErrorIs(s.t, lock.Unlock(s.t.Context()), redlock.ErrLost)
}

func (s *service) failJob() {
	s.t.Helper()
	s.runJob(errFailed)
	s.observeJob(time.Hour)
}

// fillMemory makes the first n servers reject an acquisition, and then frees their memory.
func (s *service) fillMemory(n int) {
	s.t.Helper()
	setLimit := func(bytes string) {
		for _, server := range s.servers[:n] {
			require.NoError(s.t, server.Client.ConfigSet(s.t.Context(), "maxmemory", bytes).Err())
		}
	}
	setLimit("1")
	_, err := s.manager.TryLock(s.t.Context(), "report", redlock.WithToken("waits for all nodes"))
	require.Equal(s.t, fmt.Sprintf("%v is ErrNoQuorum", err), errors.Is(err, redlock.ErrNoQuorum), n > 1)
	setLimit("0")
}

package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9/logging"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

func TestMain(m *testing.M) {
	logging.Disable() // go-redis would log each dial of a server that a test has stopped
	m.Run()
}

// A stubbornLedger takes a fixed time for its work, and ignores the context.
type stubbornLedger struct {
	*memoryLedger
	payment, job time.Duration
}

func (l stubbornLedger) Pay(ctx context.Context, invoice int) error {
	return errors.Join(sleep(l.payment)(context.Background()), l.memoryLedger.Pay(ctx, invoice))
}

func (l stubbornLedger) SendReminders(ctx context.Context) error {
	return errors.Join(sleep(l.job)(context.Background()), l.memoryLedger.SendReminders(ctx))
}

// A shutdown waits for the work in progress, and then closes the manager. If the work outlasts
// maxShutdown, the shutdown fails, and the work keeps its lock.
func TestServe_Shutdown(t *testing.T) {
	for name, tc := range map[string]struct {
		payment, job time.Duration
		wantTime     time.Duration
		wantErr      error
		wantLocks    int
	}{
		"slow payment":  {payment: 5 * time.Second, wantTime: 5 * time.Second},
		"slow job":      {job: 5 * time.Second, wantTime: 5 * time.Second},
		"stuck payment": {payment: time.Minute, wantTime: maxShutdown, wantErr: context.DeadlineExceeded, wantLocks: 1},
		"stuck job":     {job: time.Minute, wantTime: maxShutdown, wantErr: context.DeadlineExceeded, wantLocks: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newInstance(t, redlocktest.New(t, 3), stubbornLedger{newMemoryLedger(), tc.payment, tc.job})
				listener := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
				ctx, shutDown := context.WithCancel(t.Context())
				served := make(chan error)
				go func() { served <- s.serve(ctx, listener) }()
				var client sync.WaitGroup
				client.Go(func() { listener.post(t, "/invoices/42/pay") })
				synctest.Wait()

				start := time.Now()
				shutDown()
				if err := <-served; !errors.Is(err, tc.wantErr) || time.Since(start).Truncate(time.Second) != tc.wantTime {
					t.Errorf("serve = %v after %v, want %v after %v", err, time.Since(start), tc.wantErr, tc.wantTime)
				}
				closed := errors.Is(s.locks.Ping(t.Context()), redlock.ErrClosed)
				if locks := len(s.locks.Held()); locks != tc.wantLocks || closed != (locks == 0) {
					t.Errorf("%d locks, closed: %v; want %d, and a closed manager if none", locks, closed, tc.wantLocks)
				}
				client.Wait()
				sleep(time.Minute)(t.Context()) // a stuck job must end before the test does
			})
		})
	}
}

// An obedientLedger calls beforeSend before it sends the reminders, which fails with its error.
type obedientLedger struct {
	*memoryLedger
	beforeSend func(context.Context) error
}

func (l obedientLedger) SendReminders(ctx context.Context) error {
	if err := l.beforeSend(ctx); err != nil {
		return err
	}
	return l.memoryLedger.SendReminders(ctx)
}

// A run that obeys its context finishes in a shutdown. Only its timeout or the loss of its lock cancels it,
// and early enough for the shutdown to succeed.
func TestServe_ShutdownDuringRun(t *testing.T) {
	for name, tc := range map[string]struct {
		takes, within time.Duration
		losesLock     bool
		wantSent      int
	}{
		"the run finishes": {takes: 14 * time.Second, within: 15 * time.Second, wantSent: 1},
		"the run hangs":    {takes: time.Hour, within: 16 * time.Second},
		"the lock is lost": {takes: 14 * time.Second, within: 11 * time.Second, losesLock: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := redlocktest.New(t, 3)
				started := make(chan struct{})
				ledger := obedientLedger{newMemoryLedger(), func(ctx context.Context) error {
					close(started)
					return sleep(tc.takes)(ctx)
				}}
				s := newInstance(t, q, ledger)
				listener := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
				ctx, shutDown := context.WithCancel(t.Context())
				served := make(chan error)
				go func() { served <- s.serve(ctx, listener) }()
				<-started
				synctest.Wait() // until every node has the lock

				start := time.Now()
				shutDown()
				if tc.losesLock {
					q.Advance(time.Minute)
				}
				if err := <-served; err != nil || time.Since(start) > tc.within {
					t.Errorf("serve = %v after %v, want nil within %v", err, time.Since(start), tc.within)
				}
				if ledger.reminders != tc.wantSent {
					t.Errorf("the reminders were sent %d times, want %d", ledger.reminders, tc.wantSent)
				}
			})
		})
	}
}

// A pipeListener accepts connections in memory, because a real socket would stop the fake time.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

func (l *pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// post sends a request through the listener, and requires that it succeeds.
func (l *pipeListener) post(t *testing.T, path string) {
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		l.conns <- server
		return client, nil
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Post("http://service"+path, "", nil)
	if err != nil {
		t.Error(err)
		return
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("status = %d, want 200", response.StatusCode)
	}
}

// The service starts during an outage, but not with a misconfigured node.
func TestNewManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		nodes := q.Nodes()
		nodes[1].DB = 99
		if _, err := newManager(t.Context(), nodes, slog.Default()); err == nil {
			t.Error("newManager = nil with a misconfigured node, want an error")
		}

		q.StopNode(0)
		q.StopNode(1)
		newInstance(t, q, newMemoryLedger()) // it fails the test if newManager fails
	})
}

// startService runs the service on nodes in memory until the test ends, and returns its URL. It has a registry of its
// own, because each run adds an exporter to the default one.
func startService(t *testing.T) string {
	t.Helper()
	t.Setenv("ADDR", "127.0.0.1:0")
	for _, name := range []string{"REDLOCK_NODES", "CACHE_URL"} {
		t.Setenv(name, "") // restores the variable after the test
		os.Unsetenv(name)
	}
	registerer, gatherer := prometheus.DefaultRegisterer, prometheus.DefaultGatherer
	registry := prometheus.NewRegistry()
	prometheus.DefaultRegisterer, prometheus.DefaultGatherer = registry, registry
	t.Cleanup(func() {
		prometheus.DefaultRegisterer, prometheus.DefaultGatherer = registerer, gatherer
		otel.SetMeterProvider(metric.NewMeterProvider()) // without a reader
	})

	listening := make(chan net.Addr, 1)
	findAddr := func(_ []string, attr slog.Attr) slog.Attr {
		if addr, ok := attr.Value.Any().(net.Addr); ok {
			listening <- addr
		}
		return attr
	}
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{ReplaceAttr: findAddr}))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		defer close(listening)
		if err := run(t.Context(), logger); err != nil {
			t.Errorf("run = %v, want nil", err)
		}
	})
	addr, ok := <-listening
	if !ok {
		t.Fatal("the service has not started")
	}
	return "http://" + addr.String()
}

// The service exports the metrics that the alerts on locks and nodes need. They include the first state of a node,
// which a meter provider misses if it is set too late.
func TestRun_Metrics(t *testing.T) {
	url := startService(t) + "/metrics"
	deadline := time.Now().Add(30 * time.Second)
	for _, want := range []string{
		`redlock_lock_losses_total\{.*\} 0`,
		`redlock_quorum_failures_total\{.*\} 0`,
		`redlock_node_rejections_total\{.*\} 0`,
		`redlock_node_status\{.*redlock_node_state="up".*\} 1`,
		`redlock_job_max_age_seconds\{.*\} 300`,
	} {
		// The hooks of a node can run after Ping has returned.
		for line := regexp.MustCompile("(?m)^" + want + "$"); !line.Match(get(t, url)); {
			if time.Now().After(deadline) {
				t.Fatalf("no line of /metrics matches %s", want)
			}
		}
	}
}

// get returns the body at url.
func get(t *testing.T, url string) []byte {
	t.Helper()
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// An empty or invalid REDLOCK_NODES is an error, and does not select the nodes in memory.
func TestRun_InvalidNodes(t *testing.T) {
	for _, uris := range []string{"", "redis://localhost:port"} {
		t.Setenv("REDLOCK_NODES", uris)
		if err := run(t.Context(), slog.Default()); err == nil || !strings.Contains(err.Error(), "REDLOCK_NODES") {
			t.Errorf("run = %v with %q, want an error that names the variable", err, uris)
		}
	}
}

// An empty or malformed CACHE_URL is an error, which does not show the password.
func TestRun_InvalidCacheURL(t *testing.T) {
	t.Setenv("REDLOCK_NODES", "redis://127.0.0.1:1")
	t.Setenv("ADDR", "invalid") // so that run also returns if it accepts the URL
	for _, rawURL := range []string{
		"",
		"localhost:6379",
		"redis:6379",
		"redis://:secret",
		"redis://:secret@localhost:port",
		"redis://:secret@localhost?unknown=1",
		"redis://:secret%@localhost",
		"redis://:1/secret@localhost",
		"redis://:1?secret@localhost",
		"redis://:1#secret@localhost",
		"redis://127.0.0.1,redis://:secret@127.0.0.2",
		"redis://127.0.0.1,127.0.0.2",
		"redis://127.0.0.1:6379,127.0.0.2:6379",
		"redis://localhost,password=secret",
		"redis://localhost&password=secret",
		"redis://user:secret:6379",
		"redis://localhost:99999",
		"unix:///run/redis.sock,password=secret",
	} {
		t.Setenv("CACHE_URL", rawURL)
		err := run(t.Context(), slog.Default())
		if err == nil || !strings.Contains(err.Error(), "CACHE_URL") || strings.Contains(err.Error(), "secret") {
			t.Errorf("run = %v with %q, want an error that names the variable and not the password", err, rawURL)
		}
	}
}

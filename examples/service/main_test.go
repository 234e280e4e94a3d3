package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A payment that is in progress at shutdown keeps its lock and finishes. The manager is closed afterwards.
func TestServe_Shutdown(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	watched := &watchedListener{Listener: listener, closed: make(chan struct{})}
	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()
	q := redlocktest.New(t, 3)
	s := &service{locks: q.Manager, logger: slog.Default()}
	s.ledger = slowLedger{newMemoryLedger(), func(ctx context.Context) error {
		shutDown()
		<-watched.closed
		return errors.Join(q.Manager.Ping(ctx), ctx.Err())
	}}
	served := make(chan error, 1)
	go func() { served <- s.serve(ctx, watched) }()

	response, err := http.Post("http://"+listener.Addr().String()+"/invoices/42/pay", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("status = %d, want 200", response.StatusCode)
	}
	if err := <-served; err != nil {
		t.Errorf("serve = %v, want nil", err)
	}
	if err := q.Manager.Ping(t.Context()); !errors.Is(err, redlock.ErrClosed) {
		t.Errorf("Ping = %v after the shutdown, want ErrClosed", err)
	}
}

// A watchedListener shows when a shutdown has begun. The HTTP server closes it exactly once.
type watchedListener struct {
	net.Listener
	closed chan struct{}
}

func (l *watchedListener) Close() error {
	close(l.closed)
	return l.Listener.Close()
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

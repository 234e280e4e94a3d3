package direct

import (
	"context"
	"crypto/tls"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
)

const address = "10.0.0.1:6379"

// A rig is a link to an in-memory server in fake time, and the handler of that link.
type rig struct {
	*Transport
	nopHandler
	t           *testing.T
	server      *fakeredis.Node
	acceptDelay time.Duration // how long Accept takes
	inUse       atomic.Int32  // servers that were accepted and have not disconnected
	mu          sync.Mutex
	done        []*testCommand // in the order of their results; guarded by mu
}

func bubble(t *testing.T, f func(t *testing.T, r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := fakeredis.NewNet()
		r := &rig{t: t, server: net.Start(t, address)}
		r.Transport = New(link.Config{
			Network: "tcp", Address: address, Dialer: net.DialContext,
			TLS:            func(string) *tls.Config { return nil },
			Credentials:    func(context.Context) (string, string, error) { return "", "", nil },
			ConnectTimeout: 2 * time.Second, ReplyTimeout: time.Second,
		}, r, new(link.Mutex))
		t.Cleanup(r.Close)
		f(t, r)
	})
}

func (r *rig) Accept(*link.Server, link.Exec) error {
	faketime.Sleep(r.acceptDelay)
	r.inUse.Add(1)
	return nil
}

func (r *rig) Disconnected(*link.Server) { r.inUse.Add(-1) }

// A testCommand is a Command that records its results.
type testCommand struct {
	rig     *rig
	request link.Request
	results []link.Result
}

func (cmd *testCommand) Request([]string) link.Request { return cmd.request }

func (cmd *testCommand) Done(r *link.Result) (fits bool) {
	cmd.rig.mu.Lock()
	defer cmd.rig.mu.Unlock()
	cmd.rig.done = append(cmd.rig.done, cmd)
	cmd.results = append(cmd.results, *r)
	return string(r.Reply.Text) != "unexpected"
}

func (r *rig) send(c link.Command) error {
	r.Transport.mu.Lock()
	defer r.Transport.mu.UnlockAndRun()
	return r.SendLocked(c, link.Inline)
}

func (r *rig) newCommand(args ...string) *testCommand {
	return &testCommand{rig: r, request: link.Request{Args: args}}
}

// mustSend sends a command that the link must accept.
func (r *rig) mustSend(args ...string) *testCommand {
	r.t.Helper()
	cmd := r.newCommand(args...)
	if err := r.send(cmd); err != nil {
		r.t.Fatalf("send(%q) = %v, want nil", args, err)
	}
	return cmd
}

// result returns the command's only result, which must have arrived.
func (cmd *testCommand) result() link.Result {
	cmd.rig.t.Helper()
	synctest.Wait()
	if len(cmd.results) != 1 {
		cmd.rig.t.Fatalf("%q has %d results, want 1", cmd.request.Args, len(cmd.results))
	}
	return cmd.results[0]
}

// on returns a fault that applies a to the commands called name.
func on(name string, a fakeredis.Action) func(*fakeredis.Node) {
	return func(server *fakeredis.Node) {
		server.OnCommand(func(c fakeredis.Command) fakeredis.Action {
			if c.Name == name {
				return a
			}
			return fakeredis.Action{}
		})
	}
}

package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/settings"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const (
	roundTrip        = 2 * time.Millisecond
	distantRoundTrip = 40 * time.Millisecond
)

var errJob = errors.New("job failed")

func TestMain(m *testing.M) { rig.Main(m) }

// A network is three in-memory nodes in fake time.
type network struct {
	t         *testing.T
	net       *fakeredis.Net
	nodes     []*fakeredis.Node
	onClients bool // processes reach the nodes through go-redis clients
	hasClient bool // newClient has been called
}

func simulate(t *testing.T, test func(*testing.T, *network)) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t, net: fakeredis.NewNet()}
		for i := range 3 {
			node := n.net.Start(t, fmt.Sprintf("node%d:6379", i))
			node.SetDelay(roundTrip/2, roundTrip/2)
			n.nodes = append(n.nodes, node)
		}
		t.Cleanup(n.awaitClients) // after the test's managers and clients are closed
		test(t, n)
	})
}

// awaitClients lets the requests end that are still blocked in a client. Manager.Close does not wait for them, and a
// client that is closed does not interrupt a connection that it is still setting up. Time stops when the test has
// ended, so the bubble would report such a request as a deadlock. One that outlasts its timeout still is reported.
func (n *network) awaitClients() {
	if n.hasClient {
		faketime.Sleep(settings.DefaultConnectTimeout)
	}
}

// simulateEach runs a subtest on a new network for each case.
func simulateEach[C any](t *testing.T, cases map[string]C, test func(*testing.T, *network, C)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, n *network) { test(t, n, c) })
		})
	}
}

// A process is a manager on its own host.
type process struct {
	m    *redlock.Manager
	host *fakeredis.Host
}

func (n *network) start(cfg redlock.Config, opts ...redlock.Option) process {
	host := n.net.NewHost()
	for i, node := range n.nodes {
		if n.onClients {
			cfg.Nodes = append(cfg.Nodes, redlock.Client(n.newClient(host, node)))
		} else {
			cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: fmt.Sprint("node", i), Dialer: host.DialContext})
		}
	}
	m, err := redlock.New(cfg, opts...)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { m.Close(n.t.Context()) })
	return process{m, host}
}

// newClient returns a go-redis client on host, which is closed when the test ends.
func (n *network) newClient(host *fakeredis.Host, node *fakeredis.Node) *redis.Client {
	n.hasClient = true
	client := redis.NewClient(&redis.Options{
		Addr: node.Address(), Dialer: host.DialContext, Protocol: 2, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	n.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (n *network) manager() *redlock.Manager { return n.start(redlock.Config{}).m }

// admitted returns a manager that does not have to wait for its restart guard.
func (n *network) admitted(cfg redlock.Config) *redlock.Manager {
	m := n.start(cfg).m
	if cfg.RestartGuard > 0 {
		require.NoError(n.t, m.Admit(n.t.Context()))
	}
	return m
}

// hold acquires a resource in another process.
func (n *network) hold(resource string) *redlock.Lock {
	n.t.Helper()
	lock, err := n.manager().TryLock(n.t.Context(), resource, redlock.WithTTL(time.Hour))
	require.NoError(n.t, err)
	return lock
}

func (n *network) each(f func(*fakeredis.Node)) {
	for _, node := range n.nodes {
		f(node)
	}
}

func (n *network) setRoundTrip(d time.Duration) {
	n.each(func(node *fakeredis.Node) { node.SetDelay(d/2, d/2) })
}

// wantKeys checks the space-separated lock keys of every node, once pending releases have arrived.
func (n *network) wantKeys(keys string) {
	n.t.Helper()
	faketime.Sleep(5 * roundTrip)
	for _, node := range n.nodes {
		locks := slices.DeleteFunc(node.Keys(), func(key string) bool { return strings.Contains(key, "}:queue:") })
		require.Equal(n.t, "keys", strings.Join(locks, " "), keys)
	}
}

func background(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

func timeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

type job = func(context.Context, *redlock.Lock) error

// work returns a job that takes d unless it is canceled.
func work(d time.Duration) job {
	return func(ctx context.Context, _ *redlock.Lock) error {
		if d <= 0 { // a timer that is already due can crash the race detector in a bubble (Go issue 78156)
			return ctx.Err()
		}
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}

func fail(context.Context, *redlock.Lock) error { return errJob }

// errOf discards the first of two results.
func errOf[T any](_ T, err error) error { return err }

// wantStart returns an assertion that a call has succeeded, and has run the job if and only if run is set.
func wantStart(t *testing.T, run bool) func(bool, error) {
	return func(ran bool, err error) {
		t.Helper()
		require.NoError(t, err)
		require.Equal(t, "ran", ran, run)
	}
}

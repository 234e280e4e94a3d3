package redlock_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// TestMain discards the log of go-redis, which reports every dial that a test makes fail.
//
// Tests run in parallel, except those that count goroutines or memory, or run the garbage collector.
func TestMain(m *testing.M) {
	logging.Disable()
	debug.SetGCPercent(400) // the bubbles produce much garbage and keep little, so this saves a fifth of the time
	m.Run()
}

var rounds = flag.Int("rounds", 3, "rounds of each randomized test; make simulate sets more")

const (
	// rtt is the round-trip time of the tests that need one.
	rtt = 2 * time.Millisecond

	// cleanupTime is the time in which a key without a holder must disappear from a healthy node.
	// The tests that use it have longer TTLs, so that expiry cannot pass for a release.
	cleanupTime = 4 * time.Second

	// maxGrace is the grace period of a server that starts on the second, and failoverGrace that of an old one that
	// replaces another.
	maxGrace      = 3 * time.Second
	failoverGrace = 2 * time.Second

	maxClusterGrace = 5 * time.Second // for a master of a cluster
)

var (
	// shortTimeout makes a call fail after 250ms without a reply, and disables its retry.
	shortTimeout = redlock.Config{NodeTimeout: 250 * time.Millisecond}

	errWork = errors.New("work failed")

	jobToken     = redlock.WithToken("job")
	permanentJob = []redlock.LockOption{jobToken, redlock.WithNoExpiry()}
)

// A rig is a manager on in-memory nodes, in fake time. Its methods stop the test when they fail,
// so they must be called from the test's goroutine. Those without a resource argument use "a".
type rig struct {
	*redlock.Manager
	t        *testing.T
	config   redlock.Config // of its manager
	net      *fakeredis.Net
	nodes    []*fakeredis.Node
	managers []*redlock.Manager // closed when the test ends
	clients  []*redis.Client    // closed after the managers
}

// bubble runs f in a synctest bubble with a rig of n nodes. Afterwards, Close must succeed for
// every manager and leave no goroutine.
func bubble(t *testing.T, n int, cfg redlock.Config, f func(t *testing.T, r *rig), opts ...redlock.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newRig(t, n, cfg, opts...)) })
}

// forEachCase runs f for each case of a table, in a subtest with its own bubble.
func forEachCase[Case any](
	t *testing.T, n int, cfg redlock.Config, cases map[string]Case, f func(t *testing.T, r *rig, c Case),
) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, n, cfg, func(t *testing.T, r *rig) { f(t, r, c) })
		})
	}
}

// onBothTransports runs f with the library's own connections to n nodes, and with go-redis clients.
func onBothTransports(t *testing.T, n int, f func(t *testing.T, r *rig)) {
	t.Helper()
	onBothTransportsWith(t, n, redlock.Config{}, f)
}

// onBothTransportsWith is like onBothTransports, with other settings than the defaults.
func onBothTransportsWith(t *testing.T, n int, cfg redlock.Config, f func(t *testing.T, r *rig)) {
	t.Helper()
	t.Run("address", func(t *testing.T) {
		t.Parallel()
		bubble(t, n, cfg, f)
	})
	t.Run("client", func(t *testing.T) {
		t.Parallel()
		onClients(t, n, cfg, f)
	})
}

// onClients runs f with a manager that reaches n nodes through go-redis clients.
func onClients(t *testing.T, n int, cfg redlock.Config, f func(t *testing.T, r *rig)) {
	t.Helper()
	bubble(t, n, redlock.Config{}, func(t *testing.T, r *rig) {
		for i := range n {
			cfg.Nodes = append(cfg.Nodes, redlock.Client(r.newClient(redis.Options{Addr: nodeAddress(i)})))
		}
		r.config = cfg
		r.Manager = r.newManager(cfg)
		f(t, r)
	})
}

// newRig returns a rig for a test that is already in a bubble.
func newRig(t *testing.T, n int, cfg redlock.Config, opts ...redlock.Option) *rig {
	t.Helper()
	return newRigOn(t, fakeredis.NewNet(), n, cfg, opts...)
}

// newRigOn is like newRig for a network that has other servers.
func newRigOn(t *testing.T, network *fakeredis.Net, n int, cfg redlock.Config, opts ...redlock.Option) *rig {
	t.Helper()
	r := &rig{t: t, config: cfg, net: network}
	for i := range n {
		r.nodes = append(r.nodes, r.net.Start(t, nodeAddress(i)))
	}
	t.Cleanup(r.shutDown)
	r.Manager = r.newManager(cfg, opts...)
	return r
}

func nodeHost(i int) string { return fmt.Sprint("10.0.0.", i+1) }

func nodeAddress(i int) string { return nodeHost(i) + ":6379" }

// shutDown clears all faults, and closes the managers and the clients.
func (r *rig) shutDown() {
	r.t.Helper()
	for i, node := range r.nodes {
		r.clearFaults(i)
		for _, command := range []string{"*", "set", "del", "persist", "evalsha", "scan"} {
			node.FailWith(command, "")
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var errs []error
	for _, m := range r.managers {
		errs = append(errs, m.Close(ctx))
	}
	for _, client := range r.clients {
		_ = client.Close()
	}
	if len(r.clients) > 0 {
		faketime.Sleep(10 * time.Second) // go-redis does not wait for its background dials
	}
	require.NoError(r.t, errors.Join(errs...))
}

// Managers and clients.

// newManager returns another manager, on all nodes of the rig unless cfg has nodes.
func (r *rig) newManager(cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	r.t.Helper()
	cfg.Nodes = slices.Clone(cfg.Nodes)
	if cfg.Nodes == nil {
		for i := range r.nodes {
			cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: nodeHost(i)})
		}
	}
	for i, n := range cfg.Nodes {
		if n.Dialer == nil && n.Client == nil {
			cfg.Nodes[i].Dialer = r.net.DialContext
		}
	}
	m, err := redlock.New(cfg, opts...)
	require.NoError(r.t, err)
	r.managers = append(r.managers, m)
	return m
}

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// newClient returns a go-redis client on the rig's network. Its default address is the first node's.
func (r *rig) newClient(options redis.Options) *redis.Client {
	options.Addr = cmp.Or(options.Addr, nodeAddress(0))
	if options.Dialer == nil {
		options.Dialer = r.net.DialContext
	}
	options.Protocol = 2
	options.DisableIdentity = true
	// Maintenance notifications would look up the host's name.
	options.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	client := redis.NewClient(&options)
	r.clients = append(r.clients, client)
	return client
}

// onClient returns the configuration of a manager whose only node is client.
func onClient(client redis.UniversalClient) redlock.Config {
	return redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}}
}

// A process is a manager on its own host, so that faults can affect it alone.
type process struct {
	*redlock.Manager
	owner string
	paths []*fakeredis.Path // to each node
}

func (r *rig) newProcess(cfg redlock.Config) *process {
	r.t.Helper()
	host := r.net.NewHost()
	p := &process{owner: cfg.Owner}
	for i, n := range r.nodes {
		p.paths = append(p.paths, host.Path(n))
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: nodeHost(i), Dialer: host.DialContext})
	}
	p.Manager = r.newManager(cfg)
	r.t.Cleanup(func() {
		for _, path := range p.paths {
			path.Stall(false)
			path.Reject(false)
		}
	})
	return p
}

// kill resets the connections of p, as the end of its process does.
func (p *process) kill() {
	for _, path := range p.paths {
		path.Reject(true)
	}
}

// freeze leaves the connections of p open and silent, as SIGSTOP does.
func (p *process) freeze() {
	for _, path := range p.paths {
		path.Stall(true)
	}
}

// setDistance adds to the round-trip time between p and every node.
func (p *process) setDistance(roundTrip time.Duration) {
	for _, path := range p.paths {
		path.SetDelay(roundTrip/2, roundTrip/2)
	}
}

// Calls.

// connect connects the rig's manager to every node.
func (r *rig) connect() {
	r.t.Helper()
	require.NoError(r.t, r.Ping(r.t.Context()))
}

// mustLock acquires resource with TryLock. Nodes without a delay have all replied when it returns.
func (r *rig) mustLock(m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	r.t.Helper()
	lock, err := m.TryLock(r.t.Context(), resource, opts...)
	if err != nil {
		r.t.Fatalf("TryLock(%q) = %v, want a lock", resource, err)
	}
	synctest.Wait()
	return lock
}

// mustUnlock releases lock. Nodes without a delay have all replied when it returns.
func (r *rig) mustUnlock(lock *redlock.Lock) {
	r.t.Helper()
	if err := lock.Unlock(r.t.Context()); err != nil {
		r.t.Fatalf("Unlock of %q = %v, want nil", lock.Resource(), err)
	}
	require.ErrorIs(r.t, lock.Err(), redlock.ErrReleased)
	synctest.Wait()
}

// mustExtend extends lock to ttl, which must outlast its validity. Nodes without a delay have
// all replied when it returns.
func (r *rig) mustExtend(lock *redlock.Lock, ttl time.Duration) {
	r.t.Helper()
	until := lock.Until()
	if err := lock.Extend(r.t.Context(), ttl); err != nil || !lock.Until().After(until) {
		r.t.Fatalf("Extend(%v) = %v and moved Until by %v, want a later Until", ttl, err, lock.Until().Sub(until))
	}
	synctest.Wait()
}

// lockAsync calls Lock in a new goroutine. If that fails, so does the test, and the channel yields nil.
func (r *rig) lockAsync(m *redlock.Manager, resource string, opts ...redlock.LockOption) <-chan *redlock.Lock {
	won := make(chan *redlock.Lock, 1)
	go func() {
		lock, err := m.Lock(r.t.Context(), resource, opts...)
		if err != nil {
			r.t.Errorf("Lock(%q) = %v, want a lock", resource, err)
		}
		won <- lock
	}()
	return won
}

// lockOnBareMajority acquires "a" while a contender briefly occupies the last nodes.
func (r *rig) lockOnBareMajority(opts ...redlock.LockOption) *redlock.Lock {
	r.t.Helper()
	minority := r.nodes[len(r.nodes)/2+1:]
	each(minority, func(n *fakeredis.Node) { n.Set("a", "contender", time.Minute) })
	lock := r.mustLock(r.Manager, "a", opts...)
	each(minority, func(n *fakeredis.Node) { n.Do("DEL", "a") })
	return lock
}

// noWork is a function for Do that returns at once.
func noWork(context.Context, *redlock.Lock) error { return nil }

// Assertions.

// requireKeys requires that exactly want nodes have key.
func (r *rig) requireKeys(key string, want int) {
	r.t.Helper()
	got := 0
	for _, node := range r.nodes {
		if node.Exists(key) {
			got++
		}
	}
	if got != want {
		r.t.Fatalf("%d nodes have %q, want %d", got, key, want)
	}
}

// requireExecuted requires that at least want nodes have executed a command for key. It shows that
// a key is absent because it was released, and not because nothing was sent.
func (r *rig) requireExecuted(key string, want int) {
	r.t.Helper()
	got := 0
	for _, node := range r.nodes {
		if slices.ContainsFunc(node.Commands(), func(c fakeredis.Command) bool { return slices.Contains(c.Args, key) }) {
			got++
		}
	}
	requireAtLeast(r.t, fmt.Sprintf("nodes that executed a command for %q", key), got, want)
}

// requireExclusion requires that m cannot acquire "a" while holder is valid. Then it releases holder.
func (r *rig) requireExclusion(holder *redlock.Lock, m *redlock.Manager, opts ...redlock.LockOption) {
	r.t.Helper()
	if _, err := m.TryLock(r.t.Context(), "a", opts...); err == nil && holder.Valid() {
		r.t.Fatalf("TryLock succeeded although the holder has %v left", holder.Remaining())
	}
	_ = holder.Unlock(r.t.Context())
	faketime.Advance(time.Second)
}

// requireAtLeast requires that got >= low. The failure names the value as what.
func requireAtLeast[T cmp.Ordered](t *testing.T, what string, got, low T) {
	t.Helper()
	if got < low {
		t.Fatalf("%s = %v, want at least %v", what, got, low)
	}
}

// The state of the nodes, and faults.

// setKeys stores "a" with the token "mine" on the first nodes, one for each TTL. A TTL of 0 means
// no expiry, and a negative one gives the key to another holder.
func (r *rig) setKeys(ttls ...time.Duration) {
	for i, ttl := range ttls {
		if ttl < 0 {
			r.nodes[i].Set("a", "theirs", time.Minute)
		} else {
			r.nodes[i].Set("a", "mine", ttl)
		}
	}
}

// commandCount returns the number of commands that the first node has executed.
func (r *rig) commandCount() int { return len(r.nodes[0].Commands()) }

// countCommands returns the number of commands with that name that a node has executed.
func countCommands(n *fakeredis.Node, name string) int {
	return len(slices.DeleteFunc(n.Commands(), func(c fakeredis.Command) bool { return c.Name != name }))
}

// setRoundTrip sets the round-trip time to every node.
func (r *rig) setRoundTrip(d time.Duration) {
	each(r.nodes, func(n *fakeredis.Node) { n.SetDelay(d/2, d/2) })
}

// clearFaults makes node i reachable and prompt again.
func (r *rig) clearFaults(i int) {
	node := r.nodes[i]
	node.OnCommand(nil)
	node.SetDelay(0, 0)
	node.Stall(false)
	node.Blackhole(false)
	node.DropReplies(false)
	node.Resume()
	if c, err := r.net.DialContext(context.Background(), "tcp", nodeAddress(i)); err != nil {
		node.Start()
	} else {
		_ = c.Close()
	}
}

// each calls f for every item.
func each[T any](items []T, f func(T)) {
	for _, item := range items {
		f(item)
	}
}

// denyKey returns a function for OnCommand that denies the commands for a key, as an ACL does.
func denyKey(key string) func(fakeredis.Command) fakeredis.Action {
	return func(c fakeredis.Command) (a fakeredis.Action) {
		if slices.Contains(c.Args, key) {
			a.Reply = "-NOPERM No permissions to access a key\r\n"
		}
		return a
	}
}

// when returns a function for OnCommand that applies an action to the commands whose name starts
// with prefix. "EVAL" thus selects every script.
func when(prefix string, a fakeredis.Action) func(fakeredis.Command) fakeredis.Action {
	return func(c fakeredis.Command) fakeredis.Action {
		if strings.HasPrefix(c.Name, prefix) {
			return a
		}
		return fakeredis.Action{}
	}
}

// Contexts and time.

// withTimeout returns a context that is canceled after d, or when the test ends.
func withTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func canceledContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// newPatientManager returns a manager for a test in real time, whose calls do not time out on a
// slow machine.
func newPatientManager(t *testing.T, cfg redlock.Config) *redlock.Manager {
	t.Helper()
	cfg.TTL = time.Hour
	cfg.NodeTimeout = require.Deadline
	m, err := redlock.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

package rig

import (
	"cmp"
	"context"
	"errors"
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

// Main is the TestMain of every package that uses the rig. It discards the log of go-redis, which reports every
// dial that a test makes fail.
//
// Tests run in parallel, except those that count goroutines or memory, or run the garbage collector.
func Main(m *testing.M) {
	logging.Disable()
	debug.SetGCPercent(400) // the bubbles produce much garbage and keep little, so this saves a fifth of the time
	m.Run()
}

// RaceEnabled reports whether the test runs with the race detector, which makes a bubble about ten times as slow.
func RaceEnabled() bool {
	build, _ := debug.ReadBuildInfo()
	return slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

const (
	// RTT is the round-trip time of the tests that need one.
	RTT = 2 * time.Millisecond

	// CleanupTime is the time in which a key without a holder must disappear from a healthy node.
	// The tests that use it have longer TTLs, so that expiry cannot pass for a release.
	CleanupTime = 4 * time.Second

	// MaxGrace is the grace period of a server that starts on the second.
	MaxGrace = 3 * time.Second

	// FailoverGrace is the grace period of an old server that replaces another.
	FailoverGrace = 2 * time.Second

	// MaxClusterGrace is the longest grace period of a master of a cluster.
	MaxClusterGrace = 5 * time.Second

	// GraceRetry is the interval at which a call retries during a grace period.
	GraceRetry = 100 * time.Millisecond

	// RecoveryTime is the time in which calls must succeed again after an outage.
	RecoveryTime = 2 * time.Second

	// MaxStall is the longest time for which a lock or a permit may be unused although it has waiters.
	MaxStall = 1500 * time.Millisecond
)

var (
	// ShortTimeout makes a call fail after 250ms without a reply, and disables its retry.
	ShortTimeout = redlock.Config{NodeTimeout: 250 * time.Millisecond}

	// ErrWork is the error of work that fails under a lock.
	ErrWork = errors.New("work failed")

	// JobToken is a caller-chosen token.
	JobToken = redlock.WithToken("job")

	// PermanentJob has the options of a lock with JobToken that does not expire.
	PermanentJob = []redlock.LockOption{JobToken, redlock.WithNoExpiry()}
)

// A Rig is a manager on in-memory nodes, in fake time. Its methods stop the test when they fail,
// so they must be called from the test's goroutine. Those without a resource argument use "a".
type Rig struct {
	*redlock.Manager
	T        *testing.T
	Config   redlock.Config // of its manager
	Net      *fakeredis.Net
	Nodes    []*fakeredis.Node
	Managers []*redlock.Manager // closed when the test ends
	Clients  []*redis.Client    // closed after the managers
}

// Bubble runs f in a synctest bubble with a rig of n nodes. Afterwards, Close must succeed for
// every manager and leave no goroutine.
func Bubble(t *testing.T, n int, cfg redlock.Config, f func(t *testing.T, r *Rig), opts ...redlock.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, New(t, n, cfg, opts...)) })
}

// ForEachCase runs f for each case of a table, in a subtest with its own bubble.
func ForEachCase[Case any](
	t *testing.T, n int, cfg redlock.Config, cases map[string]Case, f func(t *testing.T, r *Rig, c Case),
) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Bubble(t, n, cfg, func(t *testing.T, r *Rig) { f(t, r, c) })
		})
	}
}

// OnBothTransports runs f with the library's own connections to n nodes, and with go-redis clients.
func OnBothTransports(t *testing.T, n int, f func(t *testing.T, r *Rig)) {
	t.Helper()
	OnBothTransportsWith(t, n, redlock.Config{}, f)
}

// OnBothTransportsWith is like OnBothTransports, with other settings than the defaults.
func OnBothTransportsWith(t *testing.T, n int, cfg redlock.Config, f func(t *testing.T, r *Rig)) {
	t.Helper()
	t.Run("address", func(t *testing.T) {
		t.Parallel()
		Bubble(t, n, cfg, f)
	})
	t.Run("client", func(t *testing.T) {
		t.Parallel()
		OnClients(t, n, cfg, f)
	})
}

// OnClients runs f with a manager that reaches n nodes through go-redis clients.
func OnClients(t *testing.T, n int, cfg redlock.Config, f func(t *testing.T, r *Rig)) {
	t.Helper()
	Bubble(t, n, redlock.Config{}, func(t *testing.T, r *Rig) {
		for i := range n {
			cfg.Nodes = append(cfg.Nodes, redlock.Client(r.NewClient(redis.Options{Addr: NodeAddress(i)})))
		}
		r.Config = cfg
		r.Manager = r.NewManager(cfg)
		f(t, r)
	})
}

// New returns a rig for a test that is already in a bubble.
func New(t *testing.T, n int, cfg redlock.Config, opts ...redlock.Option) *Rig {
	t.Helper()
	return NewOn(t, fakeredis.NewNet(), n, cfg, opts...)
}

// NewOn is like New for a network that has other servers.
func NewOn(t *testing.T, network *fakeredis.Net, n int, cfg redlock.Config, opts ...redlock.Option) *Rig {
	t.Helper()
	r := &Rig{T: t, Config: cfg, Net: network}
	for i := range n {
		r.Nodes = append(r.Nodes, r.Net.Start(t, NodeAddress(i)))
	}
	t.Cleanup(r.shutDown)
	r.Manager = r.NewManager(cfg, opts...)
	return r
}

// NodeHost returns the host of node i.
func NodeHost(i int) string { return fmt.Sprint("10.0.0.", i+1) }

// NodeAddress returns the host and port of node i.
func NodeAddress(i int) string { return NodeHost(i) + ":6379" }

// shutDown clears all faults, and closes the managers and the clients.
func (r *Rig) shutDown() {
	r.T.Helper()
	for i, node := range r.Nodes {
		r.ClearFaults(i)
		for _, command := range []string{"*", "set", "del", "persist", "evalsha", "scan"} {
			node.FailWith(command, "")
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var errs []error
	for _, m := range r.Managers {
		errs = append(errs, m.Close(ctx))
	}
	for _, client := range r.Clients {
		_ = client.Close()
	}
	if len(r.Clients) > 0 {
		faketime.Sleep(10 * time.Second) // go-redis does not wait for its background dials
	}
	require.NoError(r.T, errors.Join(errs...))
}

// Managers and clients.

// NewManager returns another manager, on all nodes of the rig unless cfg has nodes.
func (r *Rig) NewManager(cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	r.T.Helper()
	cfg.Nodes = slices.Clone(cfg.Nodes)
	if cfg.Nodes == nil {
		for i := range r.Nodes {
			cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: NodeHost(i)})
		}
	}
	for i, n := range cfg.Nodes {
		if n.Dialer == nil && n.Client == nil {
			cfg.Nodes[i].Dialer = r.Net.DialContext
		}
	}
	m, err := redlock.New(cfg, opts...)
	require.NoError(r.T, err)
	r.Managers = append(r.Managers, m)
	return m
}

// A Dialer opens a connection to a node.
type Dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// NewClient returns a go-redis client on the rig's network. Its default address is the first node's.
func (r *Rig) NewClient(options redis.Options) *redis.Client {
	options.Addr = cmp.Or(options.Addr, NodeAddress(0))
	if options.Dialer == nil {
		options.Dialer = r.Net.DialContext
	}
	options.Protocol = 2
	options.DisableIdentity = true
	// Maintenance notifications would look up the host's name.
	options.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	client := redis.NewClient(&options)
	r.Clients = append(r.Clients, client)
	return client
}

// OnClient returns the configuration of a manager whose only node is client.
func OnClient(client redis.UniversalClient) redlock.Config {
	return redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}}
}

// A Process is a manager on its own host, so that faults can affect it alone.
type Process struct {
	*redlock.Manager
	Owner string
	Paths []*fakeredis.Path // to each node
}

// NewProcess returns a process whose manager uses all nodes of the rig.
func (r *Rig) NewProcess(cfg redlock.Config) *Process {
	r.T.Helper()
	host := r.Net.NewHost()
	p := &Process{Owner: cfg.Owner}
	for i, n := range r.Nodes {
		p.Paths = append(p.Paths, host.Path(n))
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: NodeHost(i), Dialer: host.DialContext})
	}
	p.Manager = r.NewManager(cfg)
	r.T.Cleanup(func() {
		for _, path := range p.Paths {
			path.Stall(false)
			path.Reject(false)
		}
	})
	return p
}

// Kill resets the connections of p, as the end of its process does.
func (p *Process) Kill() {
	for _, path := range p.Paths {
		path.Reject(true)
	}
}

// Freeze leaves the connections of p open and silent, as SIGSTOP does.
func (p *Process) Freeze() {
	for _, path := range p.Paths {
		path.Stall(true)
	}
}

// SetDistance adds to the round-trip time between p and every node.
func (p *Process) SetDistance(roundTrip time.Duration) {
	for _, path := range p.Paths {
		path.SetDelay(roundTrip/2, roundTrip/2)
	}
}

// Calls.

// Connect connects the rig's manager to every node.
func (r *Rig) Connect() {
	r.T.Helper()
	require.NoError(r.T, r.Ping(r.T.Context()))
}

// MustLock acquires resource with TryLock. Nodes without a delay have all replied when it returns.
func (r *Rig) MustLock(m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	r.T.Helper()
	lock, err := m.TryLock(r.T.Context(), resource, opts...)
	if err != nil {
		r.T.Fatalf("TryLock(%q) = %v, want a lock", resource, err)
	}
	synctest.Wait()
	return lock
}

// MustUnlock releases lock. Nodes without a delay have all replied when it returns.
func (r *Rig) MustUnlock(lock *redlock.Lock) {
	r.T.Helper()
	if err := lock.Unlock(r.T.Context()); err != nil {
		r.T.Fatalf("Unlock of %q = %v, want nil", lock.Resource(), err)
	}
	require.ErrorIs(r.T, lock.Err(), redlock.ErrReleased)
	synctest.Wait()
}

// MustExtend extends lock to ttl, which must outlast its validity. Nodes without a delay have
// all replied when it returns.
func (r *Rig) MustExtend(lock *redlock.Lock, ttl time.Duration) {
	r.T.Helper()
	until := lock.Until()
	if err := lock.Extend(r.T.Context(), ttl); err != nil || !lock.Until().After(until) {
		r.T.Fatalf("Extend(%v) = %v and moved Until by %v, want a later Until", ttl, err, lock.Until().Sub(until))
	}
	synctest.Wait()
}

// LockAsync calls Lock in a new goroutine. If that fails, so does the test, and the channel yields nil.
func (r *Rig) LockAsync(m *redlock.Manager, resource string, opts ...redlock.LockOption) <-chan *redlock.Lock {
	won := make(chan *redlock.Lock, 1)
	go func() {
		lock, err := m.Lock(r.T.Context(), resource, opts...)
		if err != nil {
			r.T.Errorf("Lock(%q) = %v, want a lock", resource, err)
		}
		won <- lock
	}()
	return won
}

// LockOnBareMajority acquires "a" while a contender briefly occupies the last nodes.
func (r *Rig) LockOnBareMajority(opts ...redlock.LockOption) *redlock.Lock {
	r.T.Helper()
	minority := r.Nodes[len(r.Nodes)/2+1:]
	Each(minority, func(n *fakeredis.Node) { n.Set("a", "contender", time.Minute) })
	lock := r.MustLock(r.Manager, "a", opts...)
	Each(minority, func(n *fakeredis.Node) { n.Do("DEL", "a") })
	return lock
}

// NoWork is a function for Do that returns at once.
func NoWork(context.Context, *redlock.Lock) error { return nil }

// Assertions.

// RequireKeys requires that exactly want nodes have key.
func (r *Rig) RequireKeys(key string, want int) {
	r.T.Helper()
	got := 0
	for _, node := range r.Nodes {
		if node.Exists(key) {
			got++
		}
	}
	if got != want {
		r.T.Fatalf("%d nodes have %q, want %d", got, key, want)
	}
}

// RequireExecuted requires that at least want nodes have executed a command for key. It shows that
// a key is absent because it was released, and not because nothing was sent.
func (r *Rig) RequireExecuted(key string, want int) {
	r.T.Helper()
	got := 0
	for _, node := range r.Nodes {
		if slices.ContainsFunc(node.Commands(), func(c fakeredis.Command) bool { return slices.Contains(c.Args, key) }) {
			got++
		}
	}
	RequireAtLeast(r.T, fmt.Sprintf("nodes that executed a command for %q", key), got, want)
}

// RequireExclusion requires that m cannot acquire "a" while holder is valid. Then it releases holder.
func (r *Rig) RequireExclusion(holder *redlock.Lock, m *redlock.Manager, opts ...redlock.LockOption) {
	r.T.Helper()
	if _, err := m.TryLock(r.T.Context(), "a", opts...); err == nil && holder.Valid() {
		r.T.Fatalf("TryLock succeeded although the holder has %v left", holder.Remaining())
	}
	_ = holder.Unlock(r.T.Context())
	faketime.Advance(time.Second)
}

// RequireAtLeast requires that got >= low. The failure names the value as what.
func RequireAtLeast[T cmp.Ordered](t *testing.T, what string, got, low T) {
	t.Helper()
	if got < low {
		t.Fatalf("%s = %v, want at least %v", what, got, low)
	}
}

// The state of the nodes, and faults.

// SetKeys stores "a" with the token "mine" on the first nodes, one for each TTL. A TTL of 0 means
// no expiry, and a negative one gives the key to another holder.
func (r *Rig) SetKeys(ttls ...time.Duration) {
	for i, ttl := range ttls {
		if ttl < 0 {
			r.Nodes[i].Set("a", "theirs", time.Minute)
		} else {
			r.Nodes[i].Set("a", "mine", ttl)
		}
	}
}

// CommandCount returns the number of commands that the first node has executed.
func (r *Rig) CommandCount() int { return len(r.Nodes[0].Commands()) }

// CountCommands returns the number of commands with that name that a node has executed.
func CountCommands(n *fakeredis.Node, name string) int {
	return len(slices.DeleteFunc(n.Commands(), func(c fakeredis.Command) bool { return c.Name != name }))
}

// SetRoundTrip sets the round-trip time to every node.
func (r *Rig) SetRoundTrip(d time.Duration) {
	Each(r.Nodes, func(n *fakeredis.Node) { n.SetDelay(d/2, d/2) })
}

// ClearFaults makes node i reachable and prompt again.
func (r *Rig) ClearFaults(i int) {
	node := r.Nodes[i]
	node.OnCommand(nil)
	node.SetDelay(0, 0)
	node.Stall(false)
	node.Blackhole(false)
	node.DropReplies(false)
	node.Resume()
	if c, err := r.Net.DialContext(context.Background(), "tcp", NodeAddress(i)); err != nil {
		node.Start()
	} else {
		_ = c.Close()
	}
}

// Each calls f for every item.
func Each[T any](items []T, f func(T)) {
	for _, item := range items {
		f(item)
	}
}

// DenyKey returns a function for OnCommand that denies the commands for a key, as an ACL does.
func DenyKey(key string) func(fakeredis.Command) fakeredis.Action {
	return func(c fakeredis.Command) (a fakeredis.Action) {
		if slices.Contains(c.Args, key) {
			a.Reply = "-NOPERM No permissions to access a key\r\n"
		}
		return a
	}
}

// When returns a function for OnCommand that applies an action to the commands whose name starts
// with prefix. "EVAL" thus selects every script.
func When(prefix string, a fakeredis.Action) func(fakeredis.Command) fakeredis.Action {
	return func(c fakeredis.Command) fakeredis.Action {
		if strings.HasPrefix(c.Name, prefix) {
			return a
		}
		return fakeredis.Action{}
	}
}

// Contexts and time.

// WithTimeout returns a context that is canceled after d, or when the test ends.
func WithTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// CanceledContext returns a context that is already canceled.
func CanceledContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// NewPatientManager returns a manager for a test in real time, whose calls do not time out on a
// slow machine.
func NewPatientManager(t *testing.T, cfg redlock.Config) *redlock.Manager {
	t.Helper()
	cfg.TTL = time.Hour
	cfg.NodeTimeout = require.Deadline
	m, err := redlock.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// parse returns the node for a URI or a mapping.
func parse(t *testing.T, v any) redlock.Node {
	t.Helper()
	nodes, err := redlock.ParseNodes([]any{v})
	require.NoError(t, err)
	if len(nodes) != 1 {
		t.Fatalf("%v describes %d nodes, want 1", v, len(nodes))
	}
	return nodes[0]
}

// borrow returns the node for a client, which is closed with the test.
func borrow(t *testing.T, client redis.UniversalClient) redlock.Node {
	t.Cleanup(func() { client.Close() })
	return redlock.Client(client)
}

// cycle acquires and releases a lock.
func cycle(ctx context.Context, m *redlock.Manager, resource string, opts ...redlock.LockOption) error {
	lock, err := m.TryLock(ctx, resource, opts...)
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}

// startWaiter starts a waiter that never polls, and returns when it has subscribed. The
// channel receives the result of acquiring and releasing the lock.
func startWaiter(t *testing.T, m *redlock.Manager, resource string) <-chan error {
	t.Helper()
	subscribed := make(chan error, 2)
	backoff := redlock.WithBackoff(func(attempt int) time.Duration {
		if attempt == 2 { // caused by the subscription
			subscribed <- nil
		}
		return time.Hour
	})
	result := make(chan error, 1)
	go func() {
		lock, err := m.Lock(t.Context(), resource, backoff)
		subscribed <- fmt.Errorf("Lock did not wait: %v", err)
		if err == nil {
			err = lock.Unlock(t.Context())
		}
		result <- err
	}()
	require.NoError(t, require.Receive(t, "the subscription", subscribed))
	return result
}

// A criticalSection detects overlapping holders and fencing tokens that do not increase.
type criticalSection struct {
	occupied atomic.Bool
	fence    atomic.Uint64
	entries  atomic.Int64
}

// run is a function for Manager.Do. It stays in the section for one extension.
func (s *criticalSection) run(ctx context.Context, lock *redlock.Lock) error {
	if s.occupied.Swap(true) {
		return errors.New("two holders")
	}
	defer s.occupied.Store(false)
	s.entries.Add(1)
	if fence := lock.Fence(); fence != 0 {
		previous := s.fence.Swap(fence)
		if fence <= previous {
			return fmt.Errorf("fencing token %d follows %d", fence, previous)
		}
	}
	return lock.Extend(ctx, longTTL)
}

// patient fills the zero timeouts and TTL of cfg with values beyond require.Deadline. No call then
// fails because the machine is slow, and one that waits for a timeout fails its test.
func patient(cfg redlock.Config) redlock.Config {
	cfg.TTL = cmp.Or(cfg.TTL, longTTL)
	if cfg.NodeTimeout != 0 {
		return cfg
	}
	cfg.NodeTimeout = longTimeout
	cfg.Nodes = slices.Clone(cfg.Nodes)
	for i, node := range cfg.Nodes {
		cfg.Nodes[i].ConnectTimeout = cmp.Or(node.ConnectTimeout, cfg.NodeTimeout)
	}
	return cfg
}

// openConfig returns a manager that is closed with the test.
func openConfig(t testing.TB, cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	t.Helper()
	m, err := redlock.New(cfg, opts...)
	require.NoError(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 250*time.Millisecond)
		defer cancel()
		m.Close(ctx) // fails if the test has stopped a server
	})
	return m
}

// open returns a patient manager.
func open(t testing.TB, nodes ...redlock.Node) *redlock.Manager {
	t.Helper()
	return openConfig(t, patient(redlock.Config{Nodes: nodes}))
}

// openDefault returns a manager with the default timeouts, for a test in which they must expire.
// Its other calls need retryNoQuorum.
func openDefault(t testing.TB, nodes ...redlock.Node) *redlock.Manager {
	t.Helper()
	return openConfig(t, redlock.Config{Nodes: nodes, TTL: longTTL})
}

// closeManager requires that Close succeeds, and so leaves no release unconfirmed.
func closeManager(t testing.TB, m *redlock.Manager) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), require.Deadline)
	defer cancel()
	require.NoError(t, m.Close(ctx))
}

// resources makes names unique over repeated runs of a test in one process.
var resources atomic.Int64

// newResource returns a name that has not been used before.
func newResource(t testing.TB) string {
	return fmt.Sprintf("%s#%d", t.Name(), resources.Add(1))
}

// acquire acquires a free lock at the first attempt.
func acquire(t testing.TB, m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	t.Helper()
	lock, err := m.TryLock(t.Context(), resource, opts...)
	require.NoError(t, err)
	return lock
}

// acquireRetrying is acquire for a short timeout or TTL. It also retries after ErrTaken, because
// the keys of a failed attempt are released in the background.
func acquireRetrying(t testing.TB, m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	t.Helper()
	var lock *redlock.Lock
	require.Eventually(t, func() (err error) {
		lock, err = m.TryLock(t.Context(), resource, opts...)
		return err
	})
	return lock
}

// checkHeld returns a call for retryNoQuorum that fails unless the nodes confirm lock.
func checkHeld(lock *redlock.Lock) func(context.Context) error {
	return func(ctx context.Context) error {
		held, err := lock.IsHeld(ctx)
		if err == nil && !held {
			return fmt.Errorf("IsHeld = false and Err = %v, want a held lock", lock.Err())
		}
		return err
	}
}

// Configurations for tests of timeouts. A silent connection is closed after four node timeouts.
var (
	timeout1s    = redlock.Config{NodeTimeout: time.Second}
	timeout250ms = redlock.Config{NodeTimeout: 250 * time.Millisecond}
)

// neverPolls configures a waiter that makes no progress unless it is woken.
var neverPolls = redlock.Config{RetryDelayMin: time.Minute, RetryDelayMax: time.Minute}

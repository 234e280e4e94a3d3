//go:build full

package integration

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

const (
	pace        = 100 * time.Millisecond // between the requests of a worker
	callTimeout = 500 * time.Millisecond // of a worker's request
	holdTime    = 10 * time.Millisecond  // of the contended lock
)

// A service is a manager that runs throughout a scenario and holds a renewed lock.
type service struct {
	name    string
	manager *redlock.Manager
	client  redis.UniversalClient // nil unless the node is the application's client
	meter   *meter
	held    *redlock.Lock

	mu sync.Mutex

	failures []string // guarded by mu
}

func startService(t *testing.T, name string, kind nodeKind, n *network) *service {
	p := &service{name: name, meter: n.newMeter()}
	node := kind.node(p.meter.dial)
	if node.Client != nil {
		p.client = node.Client
		t.Cleanup(func() { p.client.Close() })
	}
	p.manager = openConfig(t, redlock.Config{Nodes: []redlock.Node{node}, RenewInterval: renewInterval})
	require.Eventually(t, func() (err error) {
		p.held, err = p.manager.TryLock(t.Context(), freshKey(), redlock.WithAutoRenew(), redlock.WithTTL(longTTL))
		return err
	})
	return p
}

// failf records a failure, which is reported in the subtest of p.
func (p *service) failf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = append(p.failures, fmt.Sprintf(format, args...))
}

// work keeps p busy until ctx is done. Requests may fail, but must never produce two holders.
// All services contend for one lock.
func (p *service) work(ctx context.Context, c *contention) {
	requests := []func(context.Context){
		func(ctx context.Context) { cycle(ctx, p.manager, freshKey()) },
		p.tryHeld,
		func(ctx context.Context) { p.contend(ctx, c) },
	}
	var workers sync.WaitGroup
	for _, request := range requests {
		workers.Go(func() {
			for paced(ctx) {
				ctx, cancel := context.WithTimeout(ctx, callTimeout)
				request(ctx)
				cancel()
			}
		})
	}
	workers.Wait()
}

// paced waits for the next request, and reports whether to send it.
func paced(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pace):
		return true
	}
}

func (p *service) tryHeld(ctx context.Context) {
	_, err := p.manager.TryLock(ctx, p.held.Resource())
	if err == nil && p.held.Valid() {
		p.failf("the renewed lock has two holders")
	}
}

func (p *service) contend(ctx context.Context, c *contention) {
	lock, err := p.manager.Lock(ctx, recoveryTag+"contended")
	if err != nil {
		return
	}
	c.turns.Add(1)
	if previous := c.latest.Swap(lock); previous != nil && previous.Valid() && lock.Valid() {
		p.failf("the contended lock has two holders")
	}
	time.Sleep(holdTime)
	lock.Unlock(ctx)
}

// awaitLock returns when p has acquired a free lock. Its attempts overlap, so that one that waits
// on a dead connection does not hide the recovery.
func (p *service) awaitLock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, require.Deadline)
	defer cancel()
	var (
		attempts sync.WaitGroup
		acquired atomic.Bool
		lastErr  atomic.Pointer[error]
	)
	for more := true; more; more = paced(ctx) {
		attempts.Go(func() {
			_, err := p.manager.TryLock(ctx, freshKey())
			if err == nil {
				acquired.Store(true)
				cancel()
			} else if ctx.Err() == nil {
				lastErr.Store(&err)
			}
		})
	}
	attempts.Wait()
	if acquired.Load() {
		return nil
	}
	if err := lastErr.Load(); err != nil {
		return *err
	}
	return ctx.Err()
}

// awaitRenewal returns nil when the lease of the held lock ends later than until.
func (p *service) awaitRenewal(ctx context.Context, until time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, require.Deadline)
	defer cancel()
	for p.held.Valid() && !p.held.Until().After(until) {
		if !paced(ctx) {
			return ctx.Err()
		}
	}
	return p.held.Err()
}

// awaitNewManager returns when a new manager of the given kind has acquired a lock.
func awaitNewManager(ctx context.Context, kind nodeKind, n *network) error {
	deadline := time.Now().Add(require.Deadline)
	for {
		err := tryNewManager(ctx, kind.node(n.newMeter().dial))
		if err == nil || time.Now().After(deadline) || !paced(ctx) {
			return err
		}
	}
}

func tryNewManager(ctx context.Context, node redlock.Node) error {
	if node.Client != nil {
		defer node.Client.Close()
	}
	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{node}})
	if err != nil {
		return err
	}
	_, err = m.TryLock(ctx, freshKey())
	// Close must not wait for the servers, because that would give the running managers more time.
	closing, cancel := context.WithCancel(ctx)
	cancel()
	m.Close(closing)
	return err
}

// A contention records the holders of the lock for which all services contend.
type contention struct {
	latest atomic.Pointer[redlock.Lock]
	turns  atomic.Int64
}

// freshKey returns a key that no abandoned request can have left locked.
func freshKey() string { return recoveryTag + rand.Text() }

// read checks, for at least pauseTime, that the application can read through the client of p.
// Writes stay paused until it returns, so a read that waits for one fails.
func (p *service) read(ctx context.Context) {
	for range pauseTime / pace {
		time.Sleep(pace)
		if err := p.client.StrLen(ctx, recoveryTag+"application").Err(); err != nil {
			p.failf("the application cannot read: %v", err)
			return
		}
	}
}

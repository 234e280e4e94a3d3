//go:build full

package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

const (
	pace         = 100 * time.Millisecond // between the requests of a worker
	callTimeout  = 500 * time.Millisecond // of a worker's request
	queueTimeout = 10 * time.Second       // of a turn as a reader, writer or holder of a permit
	probePace    = 5 * pace               // between attempts on a renewed reader or permit
	permits      = 2                      // of each semaphore
)

// A holding is a resource that a service holds and renews throughout a scenario.
type holding struct {
	name     string
	resource string
	locks    []*redlock.Lock      // together they exclude the rival
	rival    []redlock.LockOption // of the attempts that must fail
	pace     time.Duration        // of those attempts
}

// A service is a manager that runs throughout a scenario and holds a renewed lock, reader and semaphore.
type service struct {
	name    string
	manager *redlock.Manager
	client  redis.UniversalClient // nil unless the node is the application's client
	meter   *meter
	held    []holding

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
	semaphore := []redlock.LockOption{redlock.WithPermits(permits)}
	p.hold(t, holding{name: "lock", pace: pace}, 1)
	p.hold(t, holding{name: "reader", pace: probePace}, 1, redlock.WithShared())
	p.hold(t, holding{name: "permit", pace: probePace, rival: semaphore}, permits, semaphore...)
	return p
}

// hold acquires n renewed locks of a new resource for h.
func (p *service) hold(t *testing.T, h holding, n int, opts ...redlock.LockOption) {
	opts = append(slices.Clip(opts), redlock.WithAutoRenew(), redlock.WithTTL(longTTL))
	h.resource = freshKey()
	for range n {
		h.locks = append(h.locks, acquireRetrying(t, p.manager, h.resource, opts...))
	}
	p.held = append(p.held, h)
}

// failf records a failure, which is reported in the subtest of p.
func (p *service) failf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = append(p.failures, fmt.Sprintf(format, args...))
}

// work keeps p busy until ctx is done. Requests may fail, but must never produce too many holders.
// All services contend in each of the roles.
func (p *service) work(ctx context.Context, c *contention) {
	var workers sync.WaitGroup
	repeat := func(interval, timeout time.Duration, request func(context.Context)) {
		workers.Go(func() {
			for sleep(ctx, interval) {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				request(ctx)
				cancel()
			}
		})
	}
	repeat(pace, callTimeout, func(ctx context.Context) { cycle(ctx, p.manager, freshKey()) })
	for _, h := range p.held {
		repeat(h.pace, callTimeout, func(ctx context.Context) { p.tryHeld(ctx, h) })
	}
	for _, r := range roles {
		repeat(r.pace, r.timeout, func(ctx context.Context) { p.contend(ctx, c, r) })
	}
	workers.Wait()
}

// paced waits for the next request, and reports whether to send it.
func paced(ctx context.Context) bool { return sleep(ctx, pace) }

// sleep reports whether d has passed before ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// tryHeld makes an attempt that h must exclude, and returns its error.
func (p *service) tryHeld(ctx context.Context, h holding) error {
	_, err := p.manager.TryLock(ctx, h.resource, h.rival...)
	if err == nil && !slices.ContainsFunc(h.locks, hasEnded) {
		p.failf("the renewed %s has not excluded another holder", h.name)
	}
	return err
}

func hasEnded(lock *redlock.Lock) bool { return !lock.Valid() }

// checkExclusion checks that the servers refuse a rival for each holding of p.
func (p *service) checkExclusion(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, require.Deadline)
	defer cancel()
	for _, h := range p.held {
		err := p.tryHeld(ctx, h)
		for errors.Is(err, redlock.ErrNoQuorum) && paced(ctx) {
			err = p.tryHeld(ctx, h)
		}
		if !errors.Is(err, redlock.ErrTaken) {
			p.failf("TryLock beside the renewed %s = %v, want ErrTaken", h.name, err)
		}
	}
}

func (p *service) contend(ctx context.Context, c *contention, r *role) {
	lock, err := p.manager.Lock(ctx, recoveryTag+r.resource, r.options...)
	if err != nil {
		return
	}
	if err := c.enter(lock, r); err != nil {
		p.failf("%v", err)
	}
	sleep(ctx, r.holdTime)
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

// A lease is the validity that a renewed lock had at some time.
type lease struct {
	holder *service
	name   string
	lock   *redlock.Lock
	until  time.Time
}

// awaitRenewal returns nil when the lock is valid for longer than l.
func (l lease) awaitRenewal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, require.Deadline)
	defer cancel()
	for l.lock.Valid() && !l.lock.Until().After(l.until) {
		if !paced(ctx) {
			return ctx.Err()
		}
	}
	return l.lock.Err()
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

// A role is one way in which all busy services contend for a resource.
type role struct {
	name, resource string
	options        []redlock.LockOption
	limit          int // of simultaneous holders in this role; 0 if they share one lock
	pace, holdTime time.Duration
	timeout        time.Duration // of one turn, including the wait
}

// Readers and permits are held for long enough to overlap. They wait behind several holders, and need
// more than callTimeout to keep their place in the queue on a slow machine.
var roles = []*role{
	{name: "lock", resource: "contended", limit: 1, pace: pace, holdTime: pace / 10, timeout: callTimeout},
	{name: "writer", resource: "shared", limit: 1, pace: 10 * pace, holdTime: pace / 10, timeout: queueTimeout},
	{
		name: "reader", resource: "shared", options: []redlock.LockOption{redlock.WithShared()},
		pace: 3 * pace, holdTime: 2 * pace, timeout: queueTimeout,
	},
	{
		name: "permit", resource: "semaphore", options: []redlock.LockOption{redlock.WithPermits(permits)},
		limit: permits, pace: 2 * pace, holdTime: 3 * pace, timeout: queueTimeout,
	},
}

// A contention records the holders of the resources for which all services contend.
type contention struct {
	mu      sync.Mutex
	holders map[*redlock.Lock]*role // guarded by mu
	turns   map[*role]int           // guarded by mu
}

func newContention() *contention {
	return &contention{holders: map[*redlock.Lock]*role{}, turns: map[*role]int{}}
}

// enter records a new holder, and returns an error if it is valid beside one that excludes it.
func (c *contention) enter(lock *redlock.Lock, r *role) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.turns[r]++
	c.holders[lock] = r
	maps.DeleteFunc(c.holders, func(lock *redlock.Lock, _ *role) bool { return hasEnded(lock) })
	if c.holders[lock] == nil {
		return nil
	}
	peers := 0
	for other, otherRole := range c.holders {
		if otherRole == r {
			peers++
		}
		bothRead := otherRole == r && r.limit == 0
		if other != lock && other.Resource() == lock.Resource() && !bothRead {
			return fmt.Errorf("a %s and a %s hold %q together", r.name, otherRole.name, lock.Resource())
		}
	}
	if r.limit > 0 && peers > r.limit {
		return fmt.Errorf("%q has %d holders, want at most %d", r.resource, peers, r.limit)
	}
	return nil
}

// countTurns returns how often each role has acquired its resource.
func (c *contention) countTurns() map[*role]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.turns)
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

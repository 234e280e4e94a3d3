//go:build full

package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// watcher is a manager with default settings that tracks which nodes are up.
type watcher struct {
	*redlock.Manager
	up sync.Map // node address to bool
}

func newWatcher(t *testing.T, running []*servers.Server) *watcher {
	var cfg redlock.Config
	for _, server := range running {
		cfg.Nodes = append(cfg.Nodes, redlock.Addr("127.0.0.1", server.Port))
	}
	s := new(watcher)
	m, err := redlock.New(cfg, redlock.WithHooks(redlock.Hooks{
		NodeUp:   func(e redlock.NodeEvent) { s.up.Store(e.Node, true) },
		NodeDown: func(e redlock.NodeEvent) { s.up.Store(e.Node, false) },
	}))
	require.NoError(t, err)
	s.Manager = m
	t.Cleanup(func() { closeManager(t, m) })
	require.Eventually(t, func() error { return m.Ping(t.Context()) })
	return s
}

// contenders is a set of managers that compete for the same resources.
type contenders []*watcher

// restart stops a server until whileDown returns, and returns when every watcher has seen NodeUp.
func (f contenders) restart(t *testing.T, server *servers.Server, whileDown func()) {
	awaitState := func(want bool) {
		require.Eventually(t, func() error {
			for i, s := range f {
				if up, _ := s.up.Load(server.Addr); up != want {
					return fmt.Errorf("service %d: %s is up: %v, want %v", i, server.Addr, up, want)
				}
			}
			return nil
		})
	}
	server.Kill(t)
	awaitState(false)
	whileDown()
	server.Restart(t)
	awaitState(true)
}

// race has all managers attempt to acquire the resource at once, until one succeeds.
func (f contenders) race(t *testing.T, resource string) *redlock.Lock {
	var winner atomic.Pointer[redlock.Lock]
	require.Eventually(t, func() error {
		errs := make([]error, len(f))
		var racers sync.WaitGroup
		for i, s := range f {
			racers.Go(func() {
				lock, err := s.TryLock(t.Context(), resource, redlock.WithAutoRenew())
				if err == nil && winner.Swap(lock) != nil {
					t.Errorf("%s has two holders", resource)
				}
				errs[i] = err
			})
		}
		racers.Wait()
		if winner.Load() == nil {
			return errors.Join(errs...)
		}
		return nil
	})
	return winner.Load()
}

// contend has the managers take turns on one resource and attempt to acquire the held
// locks until ctx is canceled. It reports overlapping holders and counts the turns.
func (f contenders) contend(ctx context.Context, t *testing.T, held []*redlock.Lock, turns *atomic.Int64) {
	var last atomic.Pointer[redlock.Lock]
	var workers sync.WaitGroup
	for _, s := range f {
		workers.Go(func() {
			for ctx.Err() == nil {
				lock, err := s.Lock(ctx, "contended")
				if err != nil {
					continue // the caller checks for progress
				}
				if previous := last.Swap(lock); previous != nil && previous.Valid() {
					t.Error("the contended resource has two holders")
				}
				target := held[int(turns.Add(1))%len(held)]
				if _, err := s.TryLock(ctx, target.Resource()); err == nil && target.Valid() {
					t.Errorf("%s has two holders", target.Resource())
				}
				<-time.After(10 * time.Millisecond) // the critical section
				_ = lock.Unlock(ctx)
			}
		})
	}
	workers.Wait()
}

// With default settings, 1,000 renewed locks survive a restart of all five nodes, one at a
// time. Contending managers make progress throughout, and no two holders overlap.
//
// It does not run in parallel, because the renewals must keep up with the default TTL.
func TestRestart_Rolling(t *testing.T) {
	// The AOF survives a killed process without fsync, so the disk's speed does not matter.
	q := own(t, 5, servers.Options{Durable: true, Config: []string{"appendfsync no"}})
	f := contenders{newWatcher(t, q.servers), newWatcher(t, q.servers), newWatcher(t, q.servers)}
	held := make([]*redlock.Lock, 1000)
	for i := range held {
		resource := fmt.Sprint("job:", i)
		if i < 900 {
			held[i] = f.race(t, resource)
			continue
		}
		// A race leaves a lock on a bare majority only by chance. These always start on one.
		q.put(t, resource, "a losing contender", longTTL, 3, 4)
		held[i] = f[:1].race(t, resource)
		q.drop(t, resource, 3, 4)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var turns atomic.Int64
	var contention sync.WaitGroup
	contention.Go(func() { f.contend(ctx, t, held, &turns) })
	defer contention.Wait()
	defer cancel()
	downtime := held[0].TTL() + time.Second // a lock that depends on the first node expires
	for _, server := range q.servers {
		before := turns.Load()
		f.restart(t, server, func() {
			time.Sleep(downtime)
			require.Eventually(t, func() error {
				if turns.Load() == before {
					return fmt.Errorf("no contender acquires the lock while %s is down", server.Addr)
				}
				return nil
			})
		})
		downtime = time.Second
	}

	var lost []error
	for _, lock := range held {
		if err := lock.Err(); err != nil {
			lost = append(lost, fmt.Errorf("%s: %w", lock.Resource(), err))
		}
	}
	if len(lost) > 0 {
		t.Fatalf("%d of %d locks were lost, first %v", len(lost), len(held), lost[0])
	}
	for _, lock := range held {
		q.wantEverywhere(t, lock.Resource(), lock.Token())
	}
	t.Logf("the contended lock was acquired %d times", turns.Load())
}

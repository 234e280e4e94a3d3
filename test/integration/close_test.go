package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// calls are all that a manager and its lock can be asked to do.
func calls(m *redlock.Manager, lock *redlock.Lock, resource string) map[string]func(ctx context.Context) error {
	return map[string]func(ctx context.Context) error{
		"Lock":    func(ctx context.Context) error { _, err := m.Lock(ctx, resource); return err },
		"TryLock": func(ctx context.Context) error { _, err := m.TryLock(ctx, resource); return err },
		"Do": func(ctx context.Context) error {
			return m.Do(ctx, resource, func(context.Context, *redlock.Lock) error { return nil })
		},
		"IsLocked":       func(ctx context.Context) error { _, err := m.IsLocked(ctx, resource); return err },
		"Inspect":        func(ctx context.Context) error { _, err := m.Inspect(ctx, resource); return err },
		"Resume":         func(ctx context.Context) error { _, err := m.Resume(ctx, resource, "another"); return err },
		"ForceUnlock":    func(ctx context.Context) error { return m.ForceUnlock(ctx, resource) },
		"ForceUnlockAll": func(ctx context.Context) error { _, err := m.ForceUnlockAll(ctx, resource); return err },
		"Ping":           m.Ping,
		"Extend":         func(ctx context.Context) error { return lock.Extend(ctx, 0) },
		"ExtendBy":       func(ctx context.Context) error { return lock.ExtendBy(ctx, time.Second) },
		"IsHeld":         func(ctx context.Context) error { _, err := lock.IsHeld(ctx); return err },
		"Unlock":         lock.Unlock,
	}
}

func TestCloseReleasesEverythingAndAfterwardsEveryCallIsErrClosed(t *testing.T) {
	shows(t, "R6", "C5", "Close", "use after Close")
	q := shared(t, 3)
	client := redis.NewClient(&redis.Options{Addr: q.proxies[2].Addr})
	defer client.Close()
	q.nodes[2] = redlock.Client(client)
	m := q.manager(t, redlock.Config{AutoRenew: true})
	locks := []*redlock.Lock{q.lock(t, m), q.lock(t, m, redlock.WithToken("mine"))}
	mustClose(t, m)
	for _, lock := range locks {
		wantOver(t, lock, redlock.ErrReleased)
		q.wantFree(t, lock.Resource())
	}
	for name, call := range calls(m, locks[0], locks[0].Resource()) {
		if err := call(t.Context()); err != redlock.ErrClosed {
			t.Errorf("%s: got %v", name, err)
		}
	}
	mustClose(t, m)
	eventually(t, func() error {
		if a, b := q.proxies[0].Conns(), q.proxies[1].Conns(); a+b > 0 {
			return fmt.Errorf("%d of its connections are open", a+b)
		}
		return nil
	})
	must(t, client.Ping(t.Context()).Err())
}

func TestCallsInProgressWhenAManagerClosesAreErrClosed(t *testing.T) {
	shows(t, "R6", "Close")
	q := shared(t, 3)
	m := q.manager(t, unhurried)
	lock, taken := q.lock(t, m), q.resource(t)
	q.put(t, taken, "someone", time.Minute, 0, 1, 2)
	waits := async(func() error { _, err := m.Lock(context.Background(), taken); return err })
	q.awaitListening(t, taken)
	runs := make(chan struct{})
	works := async(func() error {
		return m.Do(context.Background(), q.resource(t), func(ctx context.Context, _ *redlock.Lock) error {
			close(runs)
			<-ctx.Done()
			wantErr(t, context.Cause(ctx), redlock.ErrReleased)
			return nil
		})
	})
	await(t, runs)
	asked := q.hold(proxy.ToServer, "SET", 0, 1, 2)
	tries := async(func() error { _, err := m.TryLock(context.Background(), q.resource(t)); return err })
	await(t, asked)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	closed := async(func() error { return m.Close(ctx) })
	await(t, lock.Done())
	second := async(func() error { return m.Close(ctx) })
	for _, call := range []<-chan error{waits, works, tries} {
		wantErr(t, await(t, call), redlock.ErrClosed)
	}
	q.mend(t)
	must(t, await(t, closed))
	must(t, await(t, second))
	q.wantFree(t, lock.Resource())
}

func TestCloseWaitsForKeysNoLongerThanItsContextAndNamesTheNodes(t *testing.T) {
	shows(t, "R6", "Close")
	q := shared(t, 3)
	lock := q.lock(t, q.manager(t, redlock.Config{}))
	m := q.manager(t, redlock.Config{})
	held := q.lock(t, m)
	q.hold(proxy.ToServer, "EVAL", 1)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	err := promptly(t, func() error { return m.Close(ctx) })
	wantErr(t, err, context.DeadlineExceeded)
	for i, node := range q.nodes {
		if err != nil && strings.Contains(err.Error(), node.String()) != (i == 1) {
			t.Errorf("got %v; node %d is %s", err, i, node)
		}
	}
	q.mend(t)
	q.wantFree(t, held.Resource()) // the connection was closed behind the release
	wantHeld(t, lock)
}

package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

var abc = []string{"c", "a", "b"}

// Ten free resources take one round trip. They are sorted, deduplicated and renewed.
func TestLockAll_Free(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		must(t, m.Ping(t.Context()))
		start := time.Now()
		g, err := recipes.LockAll(t.Context(), m, strings.Split("jihgfedcbaa", ""))
		must(t, err)
		want(t, "duration", time.Since(start), roundTrip)
		names := ""
		for _, lock := range g.Locks() {
			names += lock.Resource()
		}
		want(t, "resources", names, "abcdefghij")
		sleep(11 * time.Second)
		must(t, g.Err())
		must(t, g.Locks()[3].Unlock(t.Context()))
		must(t, g.Unlock(t.Context()))
		n.wantKeys("")
	})
}

// A waiting call holds only the resources before the one that it waits for.
func TestLockAll_Waits(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		b := n.hold("b")
		done := background(func() error { return errOf(recipes.LockAll(t.Context(), n.manager(), abc)) })
		sleep(time.Second)
		n.wantKeys("a b")
		must(t, b.Unlock(t.Context()))
		must(t, <-done)
		n.wantKeys("a b c")
	})
}

// Waiting for one resource after another takes a constant number of requests for each.
func TestLockAll_Cost(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const size = 100
		var resources []string
		for i := range size {
			resources = append(resources, fmt.Sprintf("r%03d", i))
			ttl := time.Duration(i+1) * 50 * time.Millisecond
			n.each(func(node *fakeredis.Node) { node.Set(resources[i], fmt.Sprintf("%032x@other", i), ttl) })
		}
		must(t, errOf(recipes.LockAll(t.Context(), n.manager(), resources, redlock.WithTTL(time.Minute))))
		if requests := len(n.nodes[0].Commands()); requests > 16*size {
			t.Errorf("%d resources took %d requests", size, requests)
		}
	})
}

// A failed call holds nothing.
func TestLockAll_None(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.hold("b")
		m := n.manager()
		wantErr(t, errOf(recipes.LockAll(timeout(t, time.Second), m, abc)), context.DeadlineExceeded)
		wantErr(t, errOf(recipes.LockAll(t.Context(), m, abc, redlock.WithWait(0))), redlock.ErrTaken)
		wantErr(t, errOf(recipes.LockAll(t.Context(), m, abc, redlock.WithWait(time.Second))), redlock.ErrTaken)
		wantInvalid(t, errOf(recipes.LockAll(t.Context(), m, []string{"a", ""})), "resource")
		wantInvalid(t, errOf(recipes.LockAll(t.Context(), m, nil)), "resources")
		wantInvalid(t, recipes.DoAll(t.Context(), m, abc, nil), "fn")
		wantErr(t, m.Do(t.Context(), "c", func(ctx context.Context, _ *redlock.Lock) error {
			return errOf(recipes.LockAll(ctx, m, abc))
		}), redlock.ErrAlreadyHeld)
		n.wantKeys("b")
		time.AfterFunc(time.Second, func() { m.Close(t.Context()) })
		wantErr(t, errOf(recipes.LockAll(t.Context(), m, abc)), redlock.ErrClosed)
		n.wantKeys("b")
	})
}

// The loss of a lock ends the wait for the others.
func TestLockAll_LostWhileWaiting(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.hold("c")
		time.AfterFunc(time.Second, func() { n.manager().ForceUnlock(t.Context(), "a") })
		ctx := timeout(t, 10*time.Second)
		wantErr(t, errOf(recipes.LockAll(ctx, n.manager(), abc)), redlock.ErrLost)
		must(t, ctx.Err())
		n.wantKeys("c")
	})
}

// The loss of any lock cancels the function, leaves the others held, and does not look like a shutdown.
func TestDoAll_Lost(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		for lost, others := range map[string]string{"a": "b c", "b": "a c", "c": "a b"} {
			err := recipes.DoAll(timeout(t, time.Minute), n.manager(), abc, func(ctx context.Context, g *recipes.Group) error {
				must(t, n.manager().ForceUnlock(ctx, lost))
				<-ctx.Done()
				wantErr(t, g.Err(), redlock.ErrLost)
				n.wantKeys(others)
				return errors.Join(errJob, ctx.Err())
			})
			wantErr(t, err, redlock.ErrLost)
			wantErr(t, err, errJob)
			want(t, "matches context.Canceled", errors.Is(err, context.Canceled), false)
			n.wantKeys("")
		}
	})
}

// A panic releases the locks.
func TestDoAll_Panic(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		defer func() {
			want(t, "panic", recover(), any(errJob))
			n.wantKeys("")
		}()
		recipes.DoAll(t.Context(), n.manager(), abc, func(context.Context, *recipes.Group) error { panic(errJob) })
	})
}

// A failed release is reported together with the function's error.
func TestDoAll_ReleaseFails(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		err := recipes.DoAll(t.Context(), n.manager(), abc, func(context.Context, *recipes.Group) error {
			n.each((*fakeredis.Node).Kill)
			return errJob
		})
		wantErr(t, err, errJob)
		wantErr(t, err, redlock.ErrReleaseFailed)
		wantErr(t, err, redlock.ErrNoQuorum)
	})
}

func TestGroup_Zero(t *testing.T) {
	for _, g := range []*recipes.Group{nil, {}} {
		for _, err := range []error{g.Err(), g.Unlock(t.Context()), context.Cause(g.Context(t.Context()))} {
			if !errors.Is(err, redlock.ErrNotHeld) {
				t.Errorf("got %v, want ErrNotHeld", err)
			}
		}
		if locks := g.Locks(); len(locks) > 0 {
			t.Errorf("got the locks %v", locks)
		}
	}
}

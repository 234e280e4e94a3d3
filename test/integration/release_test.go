package integration

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-multierror"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

func TestUnlockDeletesOurKeyAndNoOther(t *testing.T) {
	shows(t, "R1", "R2", "Unlock")
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{})
	for stolen, want := range map[int]error{1: nil, 2: redlock.ErrLost} {
		lock := q.lock(t, m)
		left := make([]string, 3)
		for i := range stolen {
			q.put(t, lock.Resource(), "thief", time.Minute, i)
			left[i] = "thief"
		}
		if err := lock.Unlock(t.Context()); !errors.Is(err, want) {
			t.Errorf("%d of 3 keys were stolen: got %v, want %v", stolen, err, want)
		}
		q.want(t, lock.Resource(), left...)
	}
}

func TestEveryKindOfServerReleasesABatchOfOurKeysAndNoOther(t *testing.T) {
	shows(t, "R1")
	onEachKind(t, func(t *testing.T, q *quorum) {
		client := q.servers[0].Client
		var keys []string
		for _, value := range []string{"ours", "ours too", "ours\x1f7"} {
			keys = append(keys, q.resource(t))
			q.put(t, keys[len(keys)-1], value, time.Minute, 0)
		}
		list := q.resource(t)
		must(t, client.LPush(t.Context(), list, "data").Err())
		defer client.Del(t.Context(), list)
		digits, err := client.Eval(t.Context(), scripts.Batch, append(keys, list, q.resource(t)),
			"ours", "ours", "ours", "ours", "ours", "0").Text()
		if must(t, err); digits != "10100" {
			t.Errorf("got %q", digits)
		}
		q.wantFree(t, keys[0])
		q.want(t, keys[1], "ours too", "", "")
		q.wantFree(t, keys[2])
	})
}

func TestUnlockReachesANodeThatDidNotAnswerTheAcquire(t *testing.T) {
	shows(t, "R1", "Votes")
	for name, spoil := range map[string]func(q *quorum) <-chan struct{}{
		"its answer is late":  func(q *quorum) <-chan struct{} { return q.hold(proxy.ToClient, "SET", 2) },
		"the command is late": func(q *quorum) <-chan struct{} { return q.hold(proxy.ToServer, "SET", 2) },
		"its connection broke": func(q *quorum) <-chan struct{} {
			broken := make(chan struct{}, 1)
			q.proxies[2].Handle(func(m proxy.Message) proxy.Action {
				if m.Direction == proxy.ToServer || m.Name != "SET" {
					return proxy.Pass
				}
				broken <- struct{}{}
				return proxy.Reset
			})
			return broken
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m := q.manager(t, redlock.Config{})
			spoiled := spoil(q)
			lock, err := m.TryLock(t.Context(), q.resource(t))
			must(t, err)
			await(t, spoiled)
			must(t, promptly(t, func() error { return lock.Unlock(context.Background()) }))
			q.mend(t)
			mustClose(t, m) // by then nothing is on its way any more
			q.wantFree(t, lock.Resource())
		})
	}
}

func TestAnUnlockWithoutAQuorumSaysSoAndCanBeAskedAgain(t *testing.T) {
	shows(t, "R1", "E2", "Unlock", "silent failure of unlock or renewal")
	q := shared(t, 3)
	lock := q.lock(t, q.manager(t, redlock.Config{}))
	q.cut(0, 1)
	err := lock.Unlock(t.Context())
	wantErr(t, err, redlock.ErrNoQuorum)
	wantNot(t, err, redlock.ErrNotHeld)
	wantBlamed(t, err, q, 0, 1)
	wantOver(t, lock, redlock.ErrReleased)
	q.mend(t)
	eventually(t, func() error { return lock.Unlock(t.Context()) })
	wantErr(t, lock.Unlock(t.Context()), redlock.ErrReleased)
	q.wantFree(t, lock.Resource())
}

// wantBlamed fails unless err has an error of each of these nodes, as a
// multierror, and names no other node.
func wantBlamed(t testing.TB, err error, q *quorum, blamed ...int) {
	t.Helper()
	if err := checkBlamed(err, q, blamed...); err != nil {
		t.Error(err)
	}
}

func checkBlamed(err error, q *quorum, blamed ...int) error {
	var all *multierror.Error
	if !errors.As(err, &all) || len(all.Errors) != len(blamed) {
		return fmt.Errorf("got %w, want errors of the nodes %v", err, blamed)
	}
	for i, node := range blamed {
		var of *redlock.NodeError
		name := q.nodes[node].String()
		if !errors.As(all.Errors[i], &of) || of.Node != name || !strings.Contains(err.Error(), name) {
			return fmt.Errorf("got %w, want it to name %s", err, name)
		}
	}
	return nil
}

func TestUnlockWorksWithAContextThatHasEnded(t *testing.T) {
	shows(t, "R3")
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{})
	ctx, cancel := context.WithCancel(t.Context())
	before, during := q.lock(t, m), q.lock(t, m)
	asked := q.hold(proxy.ToServer, "EVAL", 0, 1, 2)
	unlocked := async(func() error { return during.Unlock(ctx) })
	await(t, asked)
	cancel()
	q.mend(t)
	must(t, await(t, unlocked))
	must(t, before.Unlock(ctx))
	q.wantFree(t, before.Resource())
	q.wantFree(t, during.Resource())
}

func TestDoReleasesAndHandsOnHowItsFunctionHasEnded(t *testing.T) {
	shows(t, "R4", "Do")
	q := shared(t, 3)
	m, failed := q.manager(t, redlock.Config{}), errors.New("the work has failed")
	for name, c := range map[string]struct {
		end  func(lock *redlock.Lock) error
		want error
	}{
		"it returns":           {func(*redlock.Lock) error { return nil }, nil},
		"it fails":             {func(*redlock.Lock) error { return failed }, failed},
		"it panics":            {func(*redlock.Lock) error { panic("oh") }, nil},
		"it ends by Goexit":    {func(*redlock.Lock) error { runtime.Goexit(); return nil }, nil},
		"it unlocks by itself": {func(lock *redlock.Lock) error { return lock.Unlock(context.Background()) }, nil},
	} {
		resource := q.resource(t)
		var err error
		var panicked any
		ended := make(chan struct{})
		go func() { // Goexit ends it
			defer close(ended)
			defer func() { panicked = recover() }()
			err = m.Do(t.Context(), resource, func(_ context.Context, lock *redlock.Lock) error {
				q.wantEverywhere(t, resource, lock.Token())
				return c.end(lock)
			})
		}()
		await(t, ended)
		if err != c.want || (panicked != nil) != (name == "it panics") {
			t.Errorf("%s: got %v, and the panic %v", name, err, panicked)
		}
		q.wantFree(t, resource)
	}
	for _, opts := range [][]redlock.LockOption{nil, {redlock.WithIgnoreReleaseError()}} {
		err := m.Do(t.Context(), q.resource(t), func(_ context.Context, lock *redlock.Lock) error {
			q.wantEverywhere(t, lock.Resource(), lock.Token())
			q.put(t, lock.Resource(), "thief", time.Minute, 0, 1, 2)
			return failed
		}, opts...)
		wantErr(t, err, failed)
		if errors.Is(err, redlock.ErrLost) != (opts == nil) || !strings.HasPrefix(err.Error(), failed.Error()) {
			t.Errorf("with %d options the release's error makes it %v", len(opts), err)
		}
	}
}

func TestForceUnlockDropsWhatItHasSeenAndNothingElse(t *testing.T) {
	shows(t, "R5", "ForceUnlock")
	q := shared(t, 3)
	ctx, m, resource := t.Context(), q.manager(t, redlock.Config{}), q.resource(t)
	for i, token := range []string{"one", "another", "one"} {
		q.put(t, resource, token, 0, i)
	}
	must(t, m.ForceUnlock(ctx, resource))
	q.wantFree(t, resource)
	must(t, m.ForceUnlock(ctx, resource)) // a free one is no error

	const many = 1500 // more than one answer of SCAN
	prefix := resource + "*[a]"
	var pairs []any
	for i := range many {
		pairs = append(pairs, fmt.Sprint(prefix, i), "somebody's")
	}
	for _, s := range q.servers {
		must(t, s.Client.MSet(ctx, pairs...).Err())
		must(t, s.Client.RPush(ctx, prefix+"list", "no", "lock").Err())
		t.Cleanup(func() { s.Client.Del(context.Background(), prefix+"list") })
	}
	q.put(t, prefix+"on one node alone", "mine", time.Minute, 1)
	q.put(t, resource+"xa", "beside it", time.Minute, 0, 1, 2) // the prefix is no pattern
	if n, err := m.ForceUnlockAll(ctx, prefix); n != many+1 || err != nil {
		t.Errorf("it has dropped %d: %v", n, err)
	}
	q.wantFree(t, prefix+"7")
	q.wantEverywhere(t, resource+"xa", "beside it")
	if n := q.servers[0].Client.LLen(ctx, prefix+"list").Val(); n != 2 {
		t.Error("a list was taken for a lock")
	}
	_, err := m.ForceUnlockAll(ctx, "")
	wantBad(t, err, "prefix", "")

	q.put(t, resource, "mine", time.Minute, 0, 1, 2)
	q.cut(2)
	n, err := m.ForceUnlockAll(ctx, resource+"x")
	if n != 1 || err == nil || !strings.Contains(err.Error(), q.nodes[2].String()) {
		t.Errorf("with a dead node it has dropped %d: %v", n, err)
	}
	must(t, m.ForceUnlock(ctx, resource))
	q.cut(1)
	wantErr(t, m.ForceUnlock(ctx, resource), redlock.ErrNoQuorum)
}

func TestAScriptFlushIsRecoveredOnceAndUnseen(t *testing.T) {
	shows(t, "E5", "NOSCRIPT")
	q := own(t, 3, servers.Options{})
	ctx, m := t.Context(), q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	for name, call := range map[string]func() error{
		"Extend":      func() error { return lock.Extend(ctx, 0) },
		"IsHeld":      func() error { _, err := lock.IsHeld(ctx); return err },
		"given token": func() error { _, err := m.TryLock(ctx, q.resource(t), redlock.WithToken("mine")); return err },
		"no expiry":   func() error { _, err := m.TryLock(ctx, q.resource(t), redlock.WithNoExpiry()); return err },
	} {
		for _, s := range q.servers {
			must(t, s.Client.ScriptFlush(ctx).Err())
		}
		if err := call(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, s := range q.servers {
		must(t, s.Client.ScriptFlush(ctx).Err())
	}
	must(t, lock.Unlock(ctx))
	q.wantFree(t, lock.Resource())
}

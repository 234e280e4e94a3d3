package integration

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// Contending calls of Do run one at a time, and all of them run.
func TestDo_MutualExclusion(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	resource := newResource(t)
	ctx, cancel := context.WithTimeout(t.Context(), require.Deadline)
	defer cancel()
	var inside, turns atomic.Int32
	var all sync.WaitGroup
	for range 4 {
		m := q.manager(t, redlock.Config{})
		for range 4 {
			all.Go(func() {
				err := m.Do(ctx, resource, func(context.Context, *redlock.Lock) error {
					if n := inside.Add(1); n != 1 {
						t.Errorf("%d holders at once, want 1", n)
					}
					time.Sleep(time.Millisecond) // so that a second holder would be met
					inside.Add(-1)
					turns.Add(1)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
	}
	all.Wait()
	require.Equal(t, "calls of the function", turns.Load(), 16)
}

// A lock without expiry has no TTL, cannot be extended, is repaired while Do runs, and is released
// afterwards.
func TestDo_NoExpiry(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	ctx, m := t.Context(), q.manager(t, redlock.Config{RenewInterval: 100 * time.Millisecond})
	resource := newResource(t)
	called := false
	err := m.Do(ctx, resource, func(ctx context.Context, lock *redlock.Lock) error {
		called = true
		require.Eventually(t, func() error {
			for i := range q.servers {
				if left := q.pttl(t, resource, i); left != -1 {
					return fmt.Errorf("node %d: PTTL = %v, want no expiry", i, left)
				}
			}
			return nil
		})
		if lock.TTL() != 0 || !lock.Until().IsZero() || lock.Remaining() != math.MaxInt64 {
			t.Errorf("TTL = %v, Until = %v, Remaining = %v; want no expiry", lock.TTL(), lock.Until(), lock.Remaining())
		}
		require.ErrorIs(t, lock.Extend(ctx, 0), redlock.ErrNoExpiry)
		require.ErrorIs(t, lock.ExtendBy(ctx, time.Minute), redlock.ErrNoExpiry)
		q.drop(t, resource, 0)
		require.Eventually(t, func() error { // Do checks the lock periodically, and repairs it
			if left := q.pttl(t, resource, 0); left != -1 {
				return fmt.Errorf("PTTL = %v, want a repaired key without expiry", left)
			}
			return nil
		})
		requirelock.Held(t, lock)
		return nil
	}, redlock.WithNoExpiry())
	require.NoError(t, err)
	require.Equal(t, "function called", called, true)
	q.wantFree(t, resource)
}

// Do releases the lock however its function ends, and passes on the error or panic.
func TestDo_Releases(t *testing.T) {
	t.Parallel()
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
		resource := newResource(t)
		var err error
		var panicked any
		var stored string
		ended := make(chan struct{})
		go func() { // Goexit ends it
			defer close(ended)
			defer func() { panicked = recover() }()
			err = m.Do(t.Context(), resource, func(_ context.Context, lock *redlock.Lock) error {
				stored = lock.Token()
				if held, err := lock.IsHeld(t.Context()); !held {
					t.Errorf("%s: IsHeld = false, %v", name, err)
				}
				return c.end(lock)
			})
		}()
		require.Receive(t, "Do", ended)
		require.Equal(t, name+": function called", stored != "", true)
		if err != c.want || (panicked != nil) != (name == "it panics") {
			t.Errorf("%s: Do = %v with the panic %v", name, err, panicked)
		}
		q.wantFree(t, resource)
	}
	for _, opts := range [][]redlock.LockOption{nil, {redlock.WithIgnoreReleaseError()}} {
		err := m.Do(t.Context(), newResource(t), func(_ context.Context, lock *redlock.Lock) error {
			q.wantEverywhere(t, lock.Resource(), lock.Token())
			q.put(t, lock.Resource(), "thief", longTTL, 0, 1, 2)
			return failed
		}, opts...)
		require.ErrorIs(t, err, failed)
		if errors.Is(err, redlock.ErrLost) != (opts == nil) || !strings.HasPrefix(err.Error(), failed.Error()) {
			t.Errorf("with %d options: Do = %v, want ErrLost only without WithIgnoreReleaseError", len(opts), err)
		}
	}
}

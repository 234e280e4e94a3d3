package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Every supported server plays its part in acquiring, extending, inspecting, handing over and
// releasing a lock.
func TestLock_Lifecycle(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		q := sharedOf(t, kind, 3)
		ctx, resource := t.Context(), newResource(t)
		m, other := q.manager(t, redlock.Config{Owner: "worker 7"}), q.manager(t, redlock.Config{})
		lock, err := m.TryLock(ctx, resource)
		require.NoError(t, err)
		q.wantEverywhere(t, resource, lock.Token())
		_, err = other.TryLock(ctx, resource)
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.NotErrorIs(t, err, redlock.ErrNoQuorum, redlock.ErrAlreadyHeld)

		require.NoError(t, lock.Extend(ctx, time.Hour))
		requirelock.Held(t, lock)
		requirelock.Locked(t, other, resource, true)
		state, err := other.Inspect(ctx, resource)
		require.NoError(t, err)
		if state.Token != lock.Token() || state.Owner != "worker 7" || state.Remaining < 59*time.Minute {
			t.Errorf("Inspect = %+v, want the extended lock of worker 7", state)
		}

		won := async(func() error { _, err := other.Lock(ctx, resource); return err })
		require.NoError(t, lock.Unlock(ctx))
		requirelock.Ended(t, lock, redlock.ErrReleased)
		require.NoError(t, require.Receive(t, "the waiter", won))
		require.NoError(t, other.Ping(ctx)) // its acquire may still be on its way to the node beyond the majority
		require.NoError(t, m.ForceUnlock(ctx, resource))
		q.wantFree(t, resource)

		endless, err := m.TryLock(ctx, resource, redlock.WithNoExpiry())
		require.NoError(t, err)
		require.NoError(t, endless.Unlock(ctx))
		q.wantFree(t, resource)
	})
}

// Lock makes the configured number of attempts, and calls the backoff function between them.
func TestLock_Attempts(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	resource := newResource(t)
	q.put(t, resource, "someone", longTTL, 0, 1, 2)
	m := q.manager(t, redlock.Config{Attempts: 4})
	for tries, opts := range map[int][]redlock.LockOption{4: nil, 2: {redlock.WithAttempts(2)}} {
		var pauses []int
		_, err := m.Lock(t.Context(), resource, append(opts, redlock.WithBackoff(func(attempt int) time.Duration {
			pauses = append(pauses, attempt)
			return time.Millisecond
		}))...)
		require.ErrorIs(t, err, redlock.ErrTaken)
		if want := []int{1, 2, 3}[:tries-1]; !slices.Equal(pauses, want) {
			t.Errorf("%d attempts: backoff was called with %v, want %v", tries, pauses, want)
		}
	}
}

// Lock returns at the deadline of its context, however long its backoff and the node timeout are. The
// error includes the outcome of the last complete attempt.
func TestLock_Deadline(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		harm    func(t *testing.T, q *quorum, resource string)
		verdict error // of the last complete attempt
	}{
		"holder": {func(t *testing.T, q *quorum, resource string) {
			q.put(t, resource, "someone", longTTL, 0, 1, 2)
		}, redlock.ErrTaken},
		"dead majority": {func(_ *testing.T, q *quorum, _ string) { q.cut(0, 1) }, redlock.ErrNoQuorum},
		"silent majority": {func(_ *testing.T, q *quorum, _ string) { q.hold(proxy.ToServer, "", 0, 1) },
			context.DeadlineExceeded}, // no attempt completes
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m, resource := q.manager(t, neverPolls), newResource(t)
			c.harm(t, q, resource)
			timeout := 100 * time.Millisecond
			require.Eventually(t, func() error {
				timeout *= 2 // until an attempt completes in time
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				err := callWithDeadline(t, func() error { _, err := m.Lock(ctx, resource); return err })
				require.ErrorIs(t, err, context.DeadlineExceeded)
				if !errors.Is(err, c.verdict) {
					return fmt.Errorf("Lock = %v, want %v", err, c.verdict)
				}
				return nil
			})
		})
	}
}

// Unlock and ForceUnlock wake a waiter of another manager that does not poll.
func TestLock_WokenByRelease(t *testing.T) {
	t.Parallel()
	for name, release := range map[string]func(lock *redlock.Lock, m *redlock.Manager) error{
		"Unlock": func(lock *redlock.Lock, _ *redlock.Manager) error { return lock.Unlock(context.Background()) },
		"ForceUnlock": func(l *redlock.Lock, m *redlock.Manager) error {
			return m.ForceUnlock(context.Background(), l.Resource())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m, waiter := q.manager(t, redlock.Config{}), q.manager(t, neverPolls)
			lock := q.lock(t, m)
			won := async(func() error { _, err := waiter.Lock(context.Background(), lock.Resource()); return err })
			q.awaitSubscriber(t, lock.Resource())
			require.NoError(t, release(lock, m))
			require.NoError(t, require.Receive(t, "the waiter", won))
		})
	}
}

// A waiter whose notifications are lost acquires the lock by polling.
func TestLock_LostNotification(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	var dropped atomic.Bool
	lock, waiter := q.lock(t, q.manager(t, redlock.Config{})), q.manager(t, redlock.Config{})
	for _, p := range q.proxies {
		p.Handle(func(m proxy.Message) proxy.Action {
			if m.Direction == proxy.ToClient && strings.Contains(string(m.Raw), "\r\nmessage\r\n") {
				dropped.Store(true)
				return proxy.Drop
			}
			return proxy.Pass
		})
	}
	won := async(func() error { _, err := waiter.Lock(context.Background(), lock.Resource()); return err })
	q.awaitSubscriber(t, lock.Resource())
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, require.Receive(t, "the waiter", won))
	require.Eventually(t, func() error {
		if !dropped.Load() {
			return errors.New("no notification was dropped")
		}
		return nil
	})
}

// A waiter that does not poll acquires the lock when the key of a dead holder expires.
func TestLock_HolderExpires(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m, resource := q.manager(t, neverPolls), newResource(t)
	q.put(t, resource, "gone", time.Second, 0, 1, 2)
	require.NoError(t, callWithDeadline(t, func() error { _, err := m.Lock(context.Background(), resource); return err }))
	requirelock.Held(t, m.Held()[0])
}

// One grant, one refusal and one dead node are not a quorum, but Lock keeps waiting until the refusing
// node's key expires.
func TestLock_SplitVote(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m, resource := q.manager(t, redlock.Config{}), newResource(t)
	q.put(t, resource, "someone", longTTL, 0)
	q.cut(1)
	_, err := m.TryLock(t.Context(), resource)
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	q.expire(t, resource, 3*time.Second, 0) // longer than Lock waits for the end of an outage
	require.NoError(t, callWithDeadline(t, func() error { _, err := m.Lock(context.Background(), resource); return err }))
	requirelock.Held(t, m.Held()[0])
}

// An acquire is a plain SET of the prefixed resource name, so other Redlock clients understand it. The
// value of WithCarry stays in the process and appears in the log.
func TestLock_PlainSET(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	ctx, log := t.Context(), new(syncLog)
	sets := make(chan []string, 10)
	q.proxies[0].Handle(func(m proxy.Message) proxy.Action {
		if m.Direction == proxy.ToServer && m.Name == "SET" {
			sets <- m.Args
		}
		return proxy.Pass
	})
	for _, prefix := range []string{"", "lock:"} {
		m := q.open(t, redlock.Config{KeyPrefix: prefix, TTL: time.Minute},
			redlock.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		resource := newResource(t)
		lock, err := m.Lock(ctx, resource, redlock.WithCarry("order-4711"))
		require.NoError(t, err)
		q.wantEverywhere(t, prefix+resource, lock.Token())
		plain := []string{"SET", prefix + resource, lock.Token(), "NX", "PX", "60000", "GET"}

		if sent := require.Receive(t, "the SET", sets); !slices.Equal(sent, plain) {
			t.Errorf("the request is %q, want %q", sent, plain)
		}
		require.Equal(t, "Carry", lock.Carry(), "order-4711")
		require.Equal(t, "Resource", lock.Resource(), resource)
		q.put(t, prefix+resource, "thief", longTTL, 0, 1, 2)
		require.ErrorIs(t, lock.Extend(ctx, 0), redlock.ErrLost)
		require.Eventually(t, func() error {
			if text := log.String(); !strings.Contains(text, "order-4711") {
				return fmt.Errorf("the log lacks the value of WithCarry: %s", text)
			}
			return nil
		})
	}
}

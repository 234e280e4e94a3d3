package docs_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// pythonKeys has the key that the source of each library gives to the lock "report".
var pythonKeys = map[string]string{
	"aioredlock":        "report",
	"redis-py":          "report",
	"python-redis-lock": "lock:report",
	"aioredlock-py":     "redisson:report",
}

// longWork outlasts the default TTL.
const longWork = 12 * time.Second

// A port is a bench with a stand-in for a process of a Python library.
type port struct {
	*bench
	pythonKey string
}

// besidePython runs f in fake time, with a manager that has the documented prefix for a library.
func besidePython(t *testing.T, library string, f func(t *testing.T, p port, m *redlock.Manager, name string)) {
	t.Helper()
	t.Parallel()
	prefix := documentedPrefix(t, library)
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		f(t, port{bench: b, pythonKey: pythonKeys[library]}, b.managerWithPrefix(prefix), key)
	})
}

func documentedPrefix(t *testing.T, library string) string {
	t.Helper()
	for _, row := range pages.Rows(t, root, "Library", "`KeyPrefix`") {
		if row[0] == library {
			return strings.Join(pages.Spans(row[1]), "")
		}
	}
	t.Fatalf("the manual has no prefix for %s", library)
	return ""
}

// pythonAcquires makes one attempt with SET NX, as the Python libraries do.
func (p port) pythonAcquires() bool {
	p.t.Helper()
	acquired, err := p.client.SetNX(p.t.Context(), p.pythonKey, "an ID", 0).Result()
	require.NoError(p.t, err)
	return acquired
}

func (p port) must(lock *redlock.Lock, err error) *redlock.Lock {
	p.t.Helper()
	require.NoError(p.t, err)
	return lock
}

// With the documented prefix, each Python library and this one exclude each other, also during long work.
// A release leaves nothing for the waiters of python-redis-lock to pop.
func TestPython_Exclusion(t *testing.T) {
	t.Parallel()
	for library := range pythonKeys {
		t.Run(library, func(t *testing.T) {
			besidePython(t, library, func(t *testing.T, p port, m *redlock.Manager, name string) {
				ctx := t.Context()
				work := func(context.Context, *redlock.Lock) error {
					time.Sleep(longWork)
					require.Equal(t, "acquired while held", p.pythonAcquires(), false)
					return nil
				}
				require.NoError(t, m.Do(ctx, name, work))
				require.Equal(t, "keys after the release", len(p.node.Keys()), 0)
				require.Equal(t, "acquired when free", p.pythonAcquires(), true)
				err := m.Do(ctx, name, work, redlock.WithWait(0))
				require.Equal(t, "taken", errors.Is(err, redlock.ErrTaken), true)
			})
		})
	}
}

// A lock outlasts long work with the advised options, and not without them.
func TestPython_LongWork(t *testing.T) {
	besidePython(t, "redis-py", func(t *testing.T, p port, m *redlock.Manager, name string) {
		ctx := t.Context()
		hold := func(lock *redlock.Lock, excludes bool) error {
			t.Helper()
			time.Sleep(longWork)
			require.Equal(t, "Python is excluded", !p.pythonAcquires(), excludes)
			require.Equal(t, "Valid", lock.Valid(), excludes)
			return lock.Unlock(ctx)
		}
		require.NoError(t, hold(p.must(m.Lock(ctx, name, redlock.WithAutoRenew())), true))
		require.NoError(t, hold(p.must(m.TryLock(ctx, name, redlock.WithAutoRenew())), true))
		require.NoError(t, hold(p.must(m.Lock(ctx, name, redlock.WithNoExpiry())), true))
		err := hold(p.must(m.Lock(ctx, name, redlock.WithTTL(0))), false)
		require.Equal(t, "not held", errors.Is(err, redlock.ErrNotHeld), true)
	})
}

// A wait ends at its limit, and finds a release by Python at its next poll, or after its backoff if it has one.
func TestPython_Wait(t *testing.T) {
	besidePython(t, "redis-py", func(t *testing.T, p port, m *redlock.Manager, name string) {
		const timeout = 3 * time.Second
		ctx := t.Context()
		require.Equal(t, "acquired when free", p.pythonAcquires(), true)
		start := time.Now()
		_, err := m.Lock(ctx, name, redlock.WithWait(timeout))
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Between(t, "the limited wait", time.Since(start), timeout, timeout+5*rtt)

		lateness := func(hold time.Duration, opts ...redlock.LockOption) time.Duration {
			p.node.Set(p.pythonKey, "an ID", 0)
			released := time.Now().Add(hold)
			time.AfterFunc(hold, func() { p.node.Do("DEL", p.pythonKey) })
			lock := p.must(m.Lock(ctx, name, opts...))
			late := time.Since(released)
			require.NoError(t, lock.Unlock(ctx))
			return late
		}
		require.Between(t, "the poll after long work", lateness(longWork), 0, 150*ms+5*rtt)
		require.Between(t, "a short backoff", lateness(longWork, redlock.WithBackoff(always(10*ms))), 0, 10*ms+5*rtt)
		require.Between(t, "a long backoff", lateness(100*ms, redlock.WithBackoff(always(500*ms))), 400*ms, 500*ms)
	})
}

// A waiter polls the lock of another library every 50 to 150 ms.
func TestPython_Polling(t *testing.T) {
	besidePython(t, "redis-py", func(t *testing.T, p port, m *redlock.Manager, name string) {
		require.Equal(t, "acquired when free", p.pythonAcquires(), true)
		var mu sync.Mutex
		var polls []time.Time // guarded by mu
		// The attempts while the waiter joins the queue are no polls, so the record starts later.
		time.AfterFunc(40*ms, func() {
			p.node.OnCommand(func(c fakeredis.Command) fakeredis.Action {
				if slices.Contains(c.Args, p.pythonKey) {
					mu.Lock()
					defer mu.Unlock()
					polls = append(polls, time.Now())
				}
				return fakeredis.Action{}
			})
		})
		time.AfterFunc(longWork, func() { p.node.Do("DEL", p.pythonKey) })
		p.must(m.Lock(t.Context(), name))

		mu.Lock()
		defer mu.Unlock()
		require.Between(t, "polls", len(polls), int(longWork/(150*ms)), int(longWork/(50*ms)))
		for i := range len(polls) - 1 {
			require.Between(t, "the time between two polls", polls[i+1].Sub(polls[i]), 50*ms, 150*ms+5*rtt)
		}
	})
}

// The lock of a block can expire despite an extension, and Do reports that unless it is told not to.
func TestPython_ExpiringBlock(t *testing.T) {
	besidePython(t, "redis-py", func(t *testing.T, _ port, m *redlock.Manager, name string) {
		const ttl = 5 * time.Second
		ctx := t.Context()
		work := func(ctx context.Context, lock *redlock.Lock) error {
			err := lock.ExtendBy(ctx, time.Minute)
			time.Sleep(ttl)
			return err
		}
		require.ErrorIs(t, m.Do(ctx, name, work, redlock.WithTTL(ttl), redlock.WithMaxHold(ttl)), redlock.ErrExpired)
		require.NoError(t, m.Do(ctx, name, work, redlock.WithMaxHold(ttl), redlock.WithIgnoreReleaseError()))
	})
}

// A block that extends its lock works beyond the first TTL, and is canceled when the added time has passed too.
func TestPython_ExtendingBlock(t *testing.T) {
	besidePython(t, "redis-py", func(t *testing.T, p port, m *redlock.Manager, name string) {
		const ttl, extra = 5 * time.Second, 10 * time.Second
		ctx := t.Context()
		lock := p.must(m.Lock(ctx, name, redlock.WithTTL(ttl)))
		work := lock.Context(ctx)
		require.NoError(t, lock.ExtendBy(ctx, extra))
		time.Sleep(ttl + extra - time.Second)
		require.NoError(t, work.Err())
		require.Equal(t, "acquired while held", p.pythonAcquires(), false)
		time.Sleep(time.Second)
		require.ErrorIs(t, work.Err(), context.Canceled)
		require.ErrorIs(t, lock.Unlock(ctx), redlock.ErrExpired)
	})
}

// ExtendBy adds time. Extend sets it, but never shortens it.
func TestPython_Extend(t *testing.T) {
	besidePython(t, "redis-py", func(t *testing.T, p port, m *redlock.Manager, name string) {
		const ttl = 5 * time.Second
		ctx := t.Context()
		requireLeft := func(err error, want time.Duration) {
			t.Helper()
			require.NoError(t, err)
			require.Equal(t, "PTTL", p.node.PTTL(p.pythonKey).Round(time.Second), want)
		}
		lock := p.must(m.Lock(ctx, name))
		requireLeft(lock.Extend(ctx, ttl), 10*time.Second)
		requireLeft(lock.ExtendBy(ctx, ttl), 15*time.Second)
		time.Sleep(longWork)
		requireLeft(lock.Extend(ctx, ttl), ttl)
		requireLeft(lock.Extend(ctx, 0), 10*time.Second)
	})
}

// The queries see the lock of a Python process, and its token takes the lock over.
func TestPython_Holder(t *testing.T) {
	besidePython(t, "python-redis-lock", func(t *testing.T, p port, m *redlock.Manager, name string) {
		ctx := t.Context()
		require.Equal(t, "acquired when free", p.pythonAcquires(), true)
		locked, err := m.IsLocked(ctx, name)
		require.NoError(t, err)
		require.Equal(t, "IsLocked", locked, true)
		state, err := m.Inspect(ctx, name)
		require.NoError(t, err)
		token := state.Token
		require.Equal(t, "the token", token, "an ID")

		_, err = m.Lock(ctx, name, redlock.WithToken(token))
		require.Equal(t, "already held", errors.Is(err, redlock.ErrAlreadyHeld), true)
		lock := p.must(m.Resume(ctx, name, token, redlock.WithAutoRenew()))
		require.Equal(t, "Token", lock.Token(), token)
		requirelock.Held(t, lock)

		p.node.Do("DEL", p.pythonKey)
		held, err := lock.IsHeld(ctx)
		require.Equal(t, "IsHeld", held, false)
		require.ErrorIs(t, err, redlock.ErrNotHeld)
	})
}

// A lock carries the caller's value.
func TestPython_Carry(t *testing.T) {
	besidePython(t, "aioredlock-py", func(t *testing.T, p port, m *redlock.Manager, name string) {
		var v any = "request 7"
		lock := p.must(m.Lock(t.Context(), name, redlock.WithCarry(v)))
		require.Equal(t, "Carry", lock.Carry(), v)
	})
}

// The resets free the locks of Python processes, and spare the keys without the prefix.
func TestPython_Reset(t *testing.T) {
	besidePython(t, "python-redis-lock", func(t *testing.T, p port, m *redlock.Manager, name string) {
		ctx := t.Context()
		p.node.Set("data", "value", 0)
		require.Equal(t, "acquired when free", p.pythonAcquires(), true)
		require.NoError(t, m.ForceUnlock(ctx, name))
		require.Equal(t, "acquired after the reset", p.pythonAcquires(), true)
		_, err := m.ForceUnlockAll(ctx, "")
		require.NoError(t, err)
		require.Equal(t, "the remaining keys", strings.Join(p.node.Keys(), " "), "data")
	})
}

// A wrong call and an outage have the errors that the migration guide gives.
func TestPython_Errors(t *testing.T) {
	besidePython(t, "python-redis-lock", func(t *testing.T, p port, m *redlock.Manager, name string) {
		ctx := t.Context()
		_, err := m.Lock(ctx, name, redlock.WithWait(-time.Second))
		require.Equal(t, "invalid", errors.As(err, new(*redlock.ConfigError)), true)

		lock := p.must(m.Lock(ctx, name, redlock.WithNoExpiry()))
		err = lock.ExtendBy(ctx, time.Second)
		require.Equal(t, "no expiry", errors.Is(err, redlock.ErrNoExpiry), true)
		require.NoError(t, lock.Unlock(ctx))

		p.node.Kill()
		_, err = m.Lock(ctx, name)
		require.Equal(t, "outage", errors.Is(err, redlock.ErrNoQuorum), true)
	})
}

// The table for the Python libraries has no Go code that this file does not run. Where the obvious call would let
// a lock expire, it has the right one.
func TestPython_Page(t *testing.T) {
	t.Parallel()
	source := readFile(t, "test/docs/python_test.go")
	equivalents := make(map[string]string)
	for _, row := range pages.Rows(t, root, "To", "redis-py", "python-redis-lock", "aioredlock-py", "Equivalent") {
		equivalents[row[0]] = row[4]
		for _, span := range pages.Spans(row[4]) {
			if !strings.Contains(source, span) {
				t.Errorf("%s is not tested", span)
			}
		}
	}
	for task, want := range map[string]string{
		"Acquire":                  "WithAutoRenew",
		"Do not wait for a holder": "WithAutoRenew",
		"Take over a lock":         "WithAutoRenew",
		"Add time":                 "ExtendBy",

		"Run a block that extends its lock": "ExtendBy",
	} {
		if !strings.Contains(equivalents[task], want) {
			t.Errorf("the row %q has %q, want %s", task, equivalents[task], want)
		}
	}
}

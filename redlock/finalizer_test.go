package redlock_test

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// newUnownedManager returns a manager that the rig does not close or refer to.
func newUnownedManager(r *rig.Rig, cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	r.T.Helper()
	m := r.NewManager(cfg, opts...)
	r.Managers[len(r.Managers)-1] = nil
	r.Managers = r.Managers[:len(r.Managers)-1]
	return m
}

// collectUntil runs the garbage collector until done, and reports whether that took under a minute of fake time.
func collectUntil(done func() bool) bool {
	for range 60 {
		runtime.GC()
		faketime.Advance(time.Second)
		if done() {
			return true
		}
	}
	return false
}

func countConnections(r *rig.Rig) (total int) {
	for _, n := range r.Nodes {
		total += len(n.Conns())
	}
	return total
}

func requireDisconnected(r *rig.Rig) {
	r.T.Helper()
	if !collectUntil(func() bool { return countConnections(r) == 0 }) {
		r.T.Fatalf("%d connections remain, want 0", countConnections(r))
	}
}

// A dropped manager leaves no connection, whatever it has done. The bubble fails if it leaves a goroutine.
func TestFinalizer_LeavesNothing(t *testing.T) {
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*rig.Rig, *redlock.Manager){
		"unlock": func(r *rig.Rig, m *redlock.Manager) { r.MustUnlock(r.MustLock(m, "a", redlock.WithTTL(time.Hour))) },
		"detach": func(r *rig.Rig, m *redlock.Manager) {
			require.NoError(t, r.MustLock(m, "a", redlock.WithNoExpiry()).Detach())
		},
		"expire": func(r *rig.Rig, m *redlock.Manager) { r.MustLock(m, "a", redlock.WithTTL(time.Second)) },
		"token":  func(r *rig.Rig, m *redlock.Manager) { r.MustUnlock(r.MustLock(m, "a", redlock.WithToken("mine"))) },
		"list": func(r *rig.Rig, m *redlock.Manager) {
			_, err := m.List(r.T.Context(), "")
			require.NoError(t, err)
		},
		"timeout": func(r *rig.Rig, m *redlock.Manager) { waitBehindKey(r, m, time.Hour) },
		"wait":    func(r *rig.Rig, m *redlock.Manager) { waitBehindKey(r, m, time.Second) },
		"abandoned keys": func(r *rig.Rig, m *redlock.Manager) {
			failUnlock(r, r.MustLock(m, "a", rig.JobToken, redlock.WithTTL(time.Hour)))
		},
		"dead node": func(r *rig.Rig, m *redlock.Manager) {
			r.Nodes[0].Kill()
			r.MustUnlock(r.MustLock(m, "a"))
		},
	}, func(_ *testing.T, r *rig.Rig, use func(*rig.Rig, *redlock.Manager)) {
		var m *redlock.Manager // its own hooks do not keep it alive
		hooks := redlock.Hooks{NodeUp: func(redlock.NodeEvent) { m.Held() }}
		m = newUnownedManager(r, redlock.Config{}, redlock.WithHooks(hooks))
		use(r, m)
		requireDisconnected(r)
	})
}

// A manager for one request gives up its Pub/Sub connections without the garbage collector. One that
// waits again keeps them for the next time.
func TestFinalizer_Subscription(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		m := r.NewManager(redlock.Config{})
		r.MustUnlock(r.MustLock(m, "a"))
		faketime.Advance(time.Second)
		before := countConnections(r)
		for i, want := range []int{0, 3} {
			waitBehindKey(r, m, time.Second)
			faketime.Advance(100*time.Millisecond + time.Duration(i)*10*time.Second)
			if got := countConnections(r) - before; got != want {
				t.Errorf("wait %d has left %d connections, want %d", i+1, got, want)
			}
		}
	})
}

// A renewed lock lasts although nothing refers to it or to its manager.
func TestFinalizer_RenewedLock(t *testing.T) {
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := weak.Make(r.MustLock(newUnownedManager(r, redlock.Config{}), "a", redlock.WithAutoRenew()))
		if collectUntil(func() bool { return !r.Nodes[0].Exists("a") }) {
			t.Fatal("the lock has expired")
		}
		r.RequireKeys("a", 3)
		r.MustUnlock(lock.Value())
		requireDisconnected(r)
	})
}

// A dropped manager finishes its pending releases.
func TestFinalizer_PendingRelease(t *testing.T) {
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(newUnownedManager(r, redlock.Config{}), "a", redlock.WithTTL(time.Hour))
		r.Nodes[2].Kill()
		r.MustUnlock(lock)
		if collectUntil(func() bool { return countConnections(r) == 0 }) {
			t.Error("the manager has stopped with a pending release")
		}
		r.Nodes[2].Start()
		requireDisconnected(r)
		r.RequireKeys("a", 0)
	})
}

// A release that a closed client can never send does not keep a dropped manager's goroutines, which
// would fail the bubble.
func TestFinalizer_ClosedClient(t *testing.T) {
	rig.ForEachCase(t, 1, redlock.Config{}, map[string][]redlock.LockOption{
		"generated token":   {redlock.WithNoExpiry()},
		"chosen token":      {redlock.WithTTL(time.Hour), rig.JobToken},
		"chosen, no expiry": {redlock.WithNoExpiry(), rig.JobToken},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		client := r.NewClient(redis.Options{})
		lock := r.MustLock(newUnownedManager(r, rig.OnClient(client)), "a", opts...)
		require.NoError(t, client.Close())
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		collectUntil(func() bool { return false })
	})
}

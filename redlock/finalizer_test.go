package redlock_test

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// newUnownedManager returns a manager that the rig does not close or refer to.
func newUnownedManager(r *rig, cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	r.t.Helper()
	m := r.newManager(cfg, opts...)
	r.managers[len(r.managers)-1] = nil
	r.managers = r.managers[:len(r.managers)-1]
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

func countConnections(r *rig) (total int) {
	for _, n := range r.nodes {
		total += len(n.Conns())
	}
	return total
}

func requireDisconnected(r *rig) {
	r.t.Helper()
	if !collectUntil(func() bool { return countConnections(r) == 0 }) {
		r.t.Fatalf("%d connections remain, want 0", countConnections(r))
	}
}

// A dropped manager leaves no connection, whatever it has done. The bubble fails if it leaves a goroutine.
func TestFinalizer_LeavesNothing(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]func(*rig, *redlock.Manager){
		"unlock": func(r *rig, m *redlock.Manager) { r.mustUnlock(r.mustLock(m, "a", redlock.WithTTL(time.Hour))) },
		"detach": func(r *rig, m *redlock.Manager) {
			require.NoError(t, r.mustLock(m, "a", redlock.WithNoExpiry()).Detach())
		},
		"expire": func(r *rig, m *redlock.Manager) { r.mustLock(m, "a", redlock.WithTTL(time.Second)) },
		"token":  func(r *rig, m *redlock.Manager) { r.mustUnlock(r.mustLock(m, "a", redlock.WithToken("mine"))) },
		"list": func(r *rig, m *redlock.Manager) {
			_, err := m.List(r.t.Context(), "")
			require.NoError(t, err)
		},
		"timeout": func(r *rig, m *redlock.Manager) { waitBehindKey(r, m, time.Hour) },
		"wait":    func(r *rig, m *redlock.Manager) { waitBehindKey(r, m, time.Second) },
		"abandoned keys": func(r *rig, m *redlock.Manager) {
			failUnlock(r, r.mustLock(m, "a", jobToken, redlock.WithTTL(time.Hour)))
		},
		"dead node": func(r *rig, m *redlock.Manager) {
			r.nodes[0].Kill()
			r.mustUnlock(r.mustLock(m, "a"))
		},
	}, func(_ *testing.T, r *rig, use func(*rig, *redlock.Manager)) {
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
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		m := r.newManager(redlock.Config{})
		r.mustUnlock(r.mustLock(m, "a"))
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
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := weak.Make(r.mustLock(newUnownedManager(r, redlock.Config{}), "a", redlock.WithAutoRenew()))
		if collectUntil(func() bool { return !r.nodes[0].Exists("a") }) {
			t.Fatal("the lock has expired")
		}
		r.requireKeys("a", 3)
		r.mustUnlock(lock.Value())
		requireDisconnected(r)
	})
}

// A dropped manager finishes its pending releases.
func TestFinalizer_PendingRelease(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(newUnownedManager(r, redlock.Config{}), "a", redlock.WithTTL(time.Hour))
		r.nodes[2].Kill()
		r.mustUnlock(lock)
		if collectUntil(func() bool { return countConnections(r) == 0 }) {
			t.Error("the manager has stopped with a pending release")
		}
		r.nodes[2].Start()
		requireDisconnected(r)
		r.requireKeys("a", 0)
	})
}

// A release that a closed client can never send does not keep a dropped manager's goroutines, which
// would fail the bubble.
func TestFinalizer_ClosedClient(t *testing.T) {
	forEachCase(t, 1, redlock.Config{}, map[string][]redlock.LockOption{
		"generated token":   {redlock.WithNoExpiry()},
		"chosen token":      {redlock.WithTTL(time.Hour), jobToken},
		"chosen, no expiry": {redlock.WithNoExpiry(), jobToken},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		client := r.newClient(redis.Options{})
		lock := r.mustLock(newUnownedManager(r, onClient(client)), "a", opts...)
		require.NoError(t, client.Close())
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		collectUntil(func() bool { return false })
	})
}

package redlock_test

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/redlock-go/redlock/redlock"
)

// unowned returns a manager that the rig does not close or refer to.
func (r *rig) unowned(cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	r.t.Helper()
	m := r.manager(cfg, opts...)
	r.all[len(r.all)-1] = nil
	r.all = r.all[:len(r.all)-1]
	return m
}

// collectUntil runs the garbage collector until done, and reports whether that took under a minute of fake time.
func collectUntil(done func() bool) bool {
	for range 60 {
		runtime.GC()
		passTime(time.Second)
		if done() {
			return true
		}
	}
	return false
}

func (r *rig) connections() (total int) {
	for _, n := range r.nodes {
		total += len(n.Conns())
	}
	return total
}

func (r *rig) mustDisconnect() {
	r.t.Helper()
	if !collectUntil(func() bool { return r.connections() == 0 }) {
		r.t.Errorf("%d connections remain", r.connections())
	}
}

// A dropped manager leaves no connection, whatever it has done. The bubble fails if it leaves a goroutine.
func TestDrop(t *testing.T) {
	inEach(t, 3, redlock.Config{}, map[string]func(*rig, *redlock.Manager){
		"unlock": func(r *rig, m *redlock.Manager) { r.mustUnlock(r.mustLock(m, "a", redlock.WithTTL(time.Hour))) },
		"detach": func(r *rig, m *redlock.Manager) { r.must(r.mustLock(m, "a", redlock.WithNoExpiry()).Detach()) },
		"expire": func(r *rig, m *redlock.Manager) { r.mustLock(m, "a", redlock.WithTTL(time.Second)) },
		"token":  func(r *rig, m *redlock.Manager) { r.mustUnlock(r.mustLock(m, "a", redlock.WithToken("mine"))) },
		"list": func(r *rig, m *redlock.Manager) {
			_, err := m.List(r.t.Context(), "")
			r.must(err)
		},
		"timeout": func(r *rig, m *redlock.Manager) { r.waitBehindKey(m, time.Hour) },
		"wait":    func(r *rig, m *redlock.Manager) { r.waitBehindKey(m, time.Second) },
		"abandoned keys": func(r *rig, m *redlock.Manager) {
			r.failUnlock(r.mustLock(m, "a", jobToken, redlock.WithTTL(time.Hour)))
		},
		"dead node": func(r *rig, m *redlock.Manager) {
			r.nodes[0].Kill()
			r.mustUnlock(r.mustLock(m, "a"))
		},
	}, func(_ *testing.T, r *rig, use func(*rig, *redlock.Manager)) {
		var m *redlock.Manager // its own hooks do not keep it alive
		m = r.unowned(redlock.Config{}, redlock.WithHooks(redlock.Hooks{NodeUp: func(redlock.NodeEvent) { m.Held() }}))
		use(r, m)
		r.mustDisconnect()
	})
}

// waitBehindKey has m wait two seconds for a key with the given TTL.
func (r *rig) waitBehindKey(m *redlock.Manager, ttl time.Duration) {
	for _, n := range r.nodes {
		n.Set("a", "theirs", ttl)
	}
	if lock, err := m.Lock(r.t.Context(), "a", redlock.WithWait(2*time.Second)); err == nil {
		r.mustUnlock(lock)
	}
}

// A manager for one request gives up its Pub/Sub connections without the garbage collector. One that
// waits again keeps them for the next time.
func TestDrop_Subscription(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		m := r.manager(redlock.Config{})
		r.mustUnlock(r.mustLock(m, "a"))
		passTime(time.Second)
		before := r.connections()
		for i, want := range []int{0, 3} {
			r.waitBehindKey(m, time.Second)
			passTime(100*time.Millisecond + time.Duration(i)*10*time.Second)
			if got := r.connections() - before; got != want {
				t.Errorf("wait %d has left %d connections, want %d", i+1, got, want)
			}
		}
	})
}

// A renewed lock lasts although nothing refers to it or to its manager.
func TestDrop_RenewedLock(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := weak.Make(r.mustLock(r.unowned(redlock.Config{}), "a", redlock.WithAutoRenew()))
		if collectUntil(func() bool { return !r.nodes[0].Exists("a") }) {
			t.Fatal("the lock has expired")
		}
		r.mustHave("a", 3)
		r.mustUnlock(lock.Value())
		r.mustDisconnect()
	})
}

// A dropped manager finishes its pending releases.
func TestDrop_PendingRelease(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.unowned(redlock.Config{}), "a", redlock.WithTTL(time.Hour))
		r.nodes[2].Kill()
		r.mustUnlock(lock)
		if collectUntil(func() bool { return r.connections() == 0 }) {
			t.Error("the manager has stopped with a pending release")
		}
		r.nodes[2].Start()
		r.mustDisconnect()
		r.mustHave("a", 0)
	})
}

// The first lock of a manager sends under 1.5 kB to a server that has the scripts.
func TestFirstLock_Bytes(t *testing.T) {
	onBoth(t, 1, func(t *testing.T, r *rig) {
		r.mustUnlock(r.mustLock(r.Manager, "a"))
		var cfg redlock.Config
		if len(r.clients) > 0 {
			cfg.Nodes = []redlock.Node{redlock.Client(r.clients[0])}
		}
		before := len(r.nodes[0].Commands())
		r.mustUnlock(r.mustLock(r.manager(cfg), "a"))
		size := 0
		commands := r.nodes[0].Commands()[before:]
		for _, c := range commands {
			size += len("*1\r\n")
			for _, arg := range append(c.Args, c.Name) {
				size += len(fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg))
			}
		}
		t.Log(len(commands), "commands,", size, "bytes")
		if size >= 1500 {
			t.Errorf("it has sent %d bytes: %v", size, commands)
		}
	})
}

// A release that a closed client can never send does not keep a dropped manager's goroutines, which
// would fail the bubble.
func TestDrop_ClosedClient(t *testing.T) {
	inEach(t, 1, redlock.Config{}, map[string][]redlock.LockOption{
		"generated token":  {redlock.WithNoExpiry()},
		"given token":      {redlock.WithTTL(time.Hour), jobToken},
		"given, no expiry": {redlock.WithNoExpiry(), jobToken},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		client := r.client(nodeAddress(0), r.net.DialContext)
		lock := r.mustLock(r.unowned(redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}}), "a", opts...)
		r.must(client.Close())
		if err := lock.Unlock(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("got %v", err)
		}
		collectUntil(func() bool { return false })
	})
}

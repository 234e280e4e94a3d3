package redlock_test

import (
	"context"
	"crypto/rand"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

const (
	// outage is how long an event lasts in which nobody can lock: almost half the default TTL.
	outage = 4500 * time.Millisecond

	recoveryTime       = 2 * time.Second
	defaultReadTimeout = 5 * time.Second // of a go-redis client
)

// serverEvents are the routine events that leave a master in place.
var serverEvents = map[string]func(r *rig){
	"restart": func(r *rig) {
		r.nodes[0].Kill()
		faketime.Advance(outage)
		r.nodes[0].Start()
	},
	"reset":       func(r *rig) { r.nodes[0].KillClients() },
	"silent-drop": func(r *rig) { dropConnections(r.nodes[0]) },
	"paused-writes": func(r *rig) {
		unpause := pauseWrites(r.nodes[0])
		faketime.Advance(outage)
		unpause()
	},
}

// A manager on one server recovers from every routine event. See requireRecovery.
func TestRecovery_Server(t *testing.T) {
	t.Parallel()
	for kind, node := range map[string]func(*rig, dialer) redlock.Node{
		"address": func(_ *rig, dial dialer) redlock.Node { return redlock.Node{Host: nodeHost(0), Dialer: dial} },
		"client": func(r *rig, dial dialer) redlock.Node {
			return redlock.Client(r.newClient(redis.Options{Dialer: dial}))
		},
	} {
		t.Run(kind, func(t *testing.T) {
			forEachCase(t, 1, redlock.Config{}, serverEvents, func(t *testing.T, r *rig, event func(*rig)) {
				requireRecovery(t, r.net, managerOn(r, node), recoveryTime, func() { event(r) })
			})
		})
	}
}

// A manager behind Sentinel recovers from every routine event. See requireRecovery.
func TestRecovery_Sentinel(t *testing.T) {
	t.Parallel()
	events := map[string]func(*rig, []*fakeSentinel){
		"failover": func(r *rig, sentinels []*fakeSentinel) {
			failOver(r, sentinels)
			each(sentinels, func(s *fakeSentinel) { s.Do("PUBLISH", "+switch-master", "leader 10.0.0.1 6379 10.0.0.2 6379") })
		},
		"demoted-master": failOver,
	}
	for name, event := range serverEvents {
		events[name] = func(r *rig, _ []*fakeSentinel) { event(r) }
	}
	for kind, node := range sentinelKinds {
		for name, event := range events {
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				behindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig, sentinels []*fakeSentinel) {
					requireRecovery(t, r.net, managerOn(r, node), recoveryTime, func() { event(r, sentinels) })
				})
			})
		}
	}
}

// managerOn returns a function that creates managers with one node.
func managerOn(r *rig, node func(*rig, dialer) redlock.Node) func(dialer) *redlock.Manager {
	return func(dial dialer) *redlock.Manager {
		return r.newManager(redlock.Config{Nodes: []redlock.Node{node(r, dial)}})
	}
}

// failOver demotes the first node, and makes the second one the master with the same locks.
func failOver(r *rig, sentinels []*fakeSentinel) {
	old, promoted := r.nodes[0], r.nodes[1]
	old.Demote()
	for _, key := range old.Keys() {
		promoted.Set(key, old.Get(key), old.PTTL(key))
	}
	each(sentinels, func(s *fakeSentinel) { s.setMaster(1, 1) })
}

// pauseWrites holds back the writes and scripts on a node, as CLIENT PAUSE does.
func pauseWrites(n *fakeredis.Node) (unpause func()) {
	unpaused := make(chan struct{})
	n.OnCommand(func(c fakeredis.Command) (action fakeredis.Action) {
		if slices.Contains([]string{"EVAL", "EVALSHA", "SET", "DEL", "PEXPIRE"}, c.Name) {
			action.Until = unpaused
		}
		return action
	})
	return func() { close(unpaused) }
}

// requireRecovery runs an event beside a busy and an idle manager, which each renew a lock. The
// event returns when a new manager could acquire a lock. Then:
//
//   - Both managers acquire a lock within limit.
//   - Their renewed locks survive, and never have a second holder.
//   - They have dialed no server in a tight loop, and hardly dial once they have recovered.
func requireRecovery(
	t *testing.T, network *fakeredis.Net, newManager func(dialer) *redlock.Manager, limit time.Duration, event func(),
) {
	t.Helper()
	meters := []*dialMeter{{network: network}, {network: network}}
	busy, idle := newManager(meters[0].dial), newManager(meters[1].dial)
	ttl := 10*time.Second + 2*(limit-recoveryTime) // the default, unless the outage lasts longer
	var locks []*redlock.Lock
	for _, m := range []*redlock.Manager{busy, idle} {
		lock, err := m.TryLock(t.Context(), slotTag+rand.Text(), redlock.WithAutoRenew(), redlock.WithTTL(ttl))
		require.NoError(t, err)
		locks = append(locks, lock)
	}
	stop := contend(t, busy, locks[1].Resource())
	defer stop()
	faketime.Advance(2 * time.Second) // so that an outage includes the first renewal

	event()
	for _, recovery := range []<-chan time.Duration{timeToLock(t, busy), timeToLock(t, idle)} {
		require.Between(t, "the time to recover", require.Receive(t, "a lock", recovery), 0, limit)
	}
	for _, meter := range meters {
		succeeded, failed := meter.takePeaks()
		require.Between(t, "dials per second", succeeded, 0, 30)
		require.Between(t, "failed dials per second", failed, 0, 75) // go-redis retries each every 100ms
	}
	faketime.Advance(time.Second)
	stop()
	faketime.Advance(locks[0].TTL())
	requirelock.Taken(t, busy, locks[1].Resource())
	for i, lock := range locks {
		requirelock.Held(t, lock)
		succeeded, _ := meters[i].takePeaks()
		require.Between(t, "dials per second after the recovery", succeeded, 0, 10)
	}
}

// callInterval is the time between two calls of a busy process.
const callInterval = 100 * time.Millisecond

// contend tries to acquire a held resource until stop is called. Success fails the test.
func contend(t *testing.T, m *redlock.Manager, resource string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var caller sync.WaitGroup
	caller.Go(func() {
		for ; ctx.Err() == nil; faketime.Sleep(callInterval) {
			if _, err := m.TryLock(ctx, resource); err == nil {
				t.Errorf("TryLock(%q) succeeded while another manager holds the lock", resource)
			}
		}
	})
	return func() {
		cancel()
		caller.Wait()
	}
}

// timeToLock reports how long m takes to acquire a free lock. The attempts overlap, so that one
// that waits on a dead connection does not hide the recovery.
func timeToLock(t *testing.T, m *redlock.Manager) <-chan time.Duration {
	start := time.Now()
	took := make(chan time.Duration, 1)
	ctx, cancel := context.WithCancel(t.Context())
	succeed := sync.OnceFunc(func() {
		took <- time.Since(start)
		cancel()
	})
	go func() {
		for ; ctx.Err() == nil; faketime.Sleep(callInterval) {
			go func() {
				if _, err := m.TryLock(ctx, slotTag+rand.Text()); err == nil {
					succeed()
				}
			}()
		}
	}()
	return took
}

// A dialMeter is a Dialer that records when it dials.
type dialMeter struct {
	network *fakeredis.Net

	mu    sync.Mutex
	dials map[dialClass][]time.Time // guarded by mu
}

// A dialClass is what the dials that are counted together have in common.
type dialClass struct {
	address string
	failed  bool
}

func (m *dialMeter) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := m.network.DialContext(ctx, network, address)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dials == nil {
		m.dials = make(map[dialClass][]time.Time)
	}
	class := dialClass{address, err != nil}
	m.dials[class] = append(m.dials[class], time.Now())
	return conn, err
}

// takePeaks returns the most successful and the most failed dials of one address within any second
// since its last call.
func (m *dialMeter) takePeaks() (succeeded, failed int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for class, times := range m.dials {
		first := 0
		for last, at := range times {
			for at.Sub(times[first]) > time.Second {
				first++
			}
			if class.failed {
				failed = max(failed, last-first+1)
			} else {
				succeeded = max(succeeded, last-first+1)
			}
		}
	}
	m.dials = nil
	return succeeded, failed
}

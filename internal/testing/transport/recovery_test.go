package transport_test

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const (
	// outage is how long an event lasts in which nobody can lock: almost half the default TTL.
	outage = 4500 * time.Millisecond

	defaultReadTimeout = 5 * time.Second // of a go-redis client
)

// A call outlasts a restart that is shorter than ConnectTimeout, whenever it begins. In a longer outage, and if the
// server has never been reached, it fails at once. Package table has the other deployments and events.
func TestRecovery_ShortRestart(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		rig.Bubble(t, nodes, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Connect()
			rig.Each(r.Nodes, (*fakeredis.Node).Kill)
			time.AfterFunc(1800*time.Millisecond, func() { rig.Each(r.Nodes, (*fakeredis.Node).Start) })
			r.MustUnlock(r.MustLock(r.Manager, "a"))

			rig.Each(r.Nodes, (*fakeredis.Node).Kill)
			faketime.Advance(2200 * time.Millisecond)
			for _, m := range []*redlock.Manager{r.Manager, r.NewManager(redlock.Config{})} {
				start := time.Now()
				_, err := m.TryLock(t.Context(), "a")
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.Between(t, "the time to fail", time.Since(start), 0, 100*time.Millisecond)
			}
		})
	}
}

// requireRecovery runs an event beside a busy and an idle manager, which each renew a lock. The
// event returns when a new manager could acquire a lock. Then:
//
//   - Both managers acquire a lock within limit.
//   - Their renewed locks survive, and never have a second holder.
//   - They have dialed no server in a tight loop, and hardly dial once they have recovered.
func requireRecovery(
	t *testing.T, network *fakeredis.Net, newManager func(rig.Dialer) *redlock.Manager, limit time.Duration, event func(),
) {
	t.Helper()
	hosts := []*fakeredis.Host{network.NewHost(), network.NewHost()}
	busy, idle := newManager(hosts[0].DialContext), newManager(hosts[1].DialContext)
	ttl := 10*time.Second + 2*(limit-rig.RecoveryTime) // the default, unless the outage lasts longer
	var locks []*redlock.Lock
	for _, m := range []*redlock.Manager{busy, idle} {
		lock, err := m.TryLock(t.Context(), rig.SlotTag+rand.Text(), redlock.WithAutoRenew(), redlock.WithTTL(ttl))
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
	for _, host := range hosts {
		succeeded, failed := host.TakePeakDials()
		require.Between(t, "dials per second", succeeded, 0, 30)
		require.Between(t, "failed dials per second", failed, 0, 75) // go-redis retries each every 100ms
	}
	faketime.Advance(time.Second)
	stop()
	faketime.Advance(locks[0].TTL())
	requirelock.Taken(t, busy, locks[1].Resource())
	for i, lock := range locks {
		requirelock.Held(t, lock)
		succeeded, _ := hosts[i].TakePeakDials()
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
				if _, err := m.TryLock(ctx, rig.SlotTag+rand.Text()); err == nil {
					succeed()
				}
			}()
		}
	}()
	return took
}

// A call uses a server that has returned from a long outage, even if the last dial failed only a moment ago.
func TestRecovery_DialsAgain(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Kill()
		require.ErrorIs(t, r.Ping(t.Context()), redlock.ErrNoQuorum)
		r.Nodes[0].Start()
		faketime.Advance(150 * time.Millisecond)
		r.MustLock(r.Manager, "a")
	})
}

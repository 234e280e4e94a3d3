package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// The first call succeeds on a distant network, and a warm acquire takes one round trip.
func TestDefaults_DistantNodes(t *testing.T) {
	for _, roundTrip := range []time.Duration{8 * time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond} {
		for name, opt := range map[string]redlock.LockOption{"plain": redlock.WithCarry(nil), "token": jobToken} {
			t.Run(fmt.Sprint(roundTrip, name), func(t *testing.T) {
				onBothTransports(t, 3, func(t *testing.T, r *rig) {
					r.setRoundTrip(roundTrip)
					ttl := redlock.WithTTL(500 * time.Millisecond)
					r.mustUnlock(r.mustLock(r.Manager, "a", ttl, opt))
					advance(4 * roundTrip) // a node that connected late may still have to release
					start := time.Now()
					r.mustLock(r.Manager, "a", ttl, opt)
					require.Equal(t, "elapsed time", time.Since(start), roundTrip)
				})
			})
		}
	}
}

// Connecting takes one round trip after the dial, whatever the settings.
func TestDefaults_Handshake(t *testing.T) {
	nodes := []redlock.Node{{Host: "10.0.0.1", Password: "secret", DB: 2, ClientName: "billing"}}
	bubble(t, 1, redlock.Config{Nodes: nodes}, func(t *testing.T, r *rig) {
		r.nodes[0].SetPassword("secret")
		r.setRoundTrip(100 * time.Millisecond)
		start := time.Now()
		r.mustLock(r.Manager, "a")
		require.Equal(t, "elapsed time", time.Since(start), 300*time.Millisecond)
	})
}

// allCalls are the calls that need a quorum. The lock is held by the rig's manager.
var allCalls = map[string]func(*rig, *redlock.Lock) error{
	"TryLock":     func(r *rig, _ *redlock.Lock) error { _, err := r.TryLock(r.t.Context(), "b"); return err },
	"Do":          func(r *rig, _ *redlock.Lock) error { return r.Do(r.t.Context(), "b", noWork) },
	"Extend":      func(r *rig, l *redlock.Lock) error { return l.Extend(r.t.Context(), 0) },
	"Unlock":      func(r *rig, l *redlock.Lock) error { return l.Unlock(r.t.Context()) },
	"IsLocked":    func(r *rig, _ *redlock.Lock) error { _, err := r.IsLocked(r.t.Context(), "a"); return err },
	"Inspect":     func(r *rig, _ *redlock.Lock) error { _, err := r.Inspect(r.t.Context(), "a"); return err },
	"ForceUnlock": func(r *rig, _ *redlock.Lock) error { return r.ForceUnlock(r.t.Context(), "a") },
	"Ping":        func(r *rig, _ *redlock.Lock) error { return r.Ping(r.t.Context()) },
}

// Every call succeeds if the servers are healthy, whatever has happened to the connections.
func TestDefaults_FreshConnection(t *testing.T) {
	for name, fault := range map[string]func(*rig){
		"dropped": (*rig).dropConnections,
		"stalled": func(r *rig) {
			each(r.nodes, (*fakeredis.Node).Pause)
			time.AfterFunc(300*time.Millisecond, func() { each(r.nodes, (*fakeredis.Node).Resume) })
		},
		"just back": func(r *rig) {
			each(r.nodes, (*fakeredis.Node).Kill)
			advance(200 * time.Millisecond)
			each(r.nodes, (*fakeredis.Node).Start)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachCase(t, 3, redlock.Config{}, allCalls, func(t *testing.T, r *rig, call func(*rig, *redlock.Lock) error) {
				lock := r.mustLock(r.Manager, "a")
				fault(r)
				require.NoError(t, call(r, lock))
			})
		})
	}
}

// Without a majority, every call fails within the majority wait plus ConnectTimeout.
func TestDefaults_NoMajority(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, allCalls, func(t *testing.T, r *rig, call func(*rig, *redlock.Lock) error) {
		lock := r.mustLock(r.Manager, "a")
		each(r.nodes[:2], (*fakeredis.Node).Pause)
		start := time.Now()
		require.ErrorIs(t, call(r, lock), redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
	})
}

// An explicit NodeTimeout bounds the whole round, including connecting.
func TestNodeTimeout_Explicit(t *testing.T) {
	bubble(t, 3, shortTimeout, func(t *testing.T, r *rig) {
		r.setRoundTrip(200 * time.Millisecond)
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "elapsed time", time.Since(start), shortTimeout.NodeTimeout)
	})
}

// A silent Pub/Sub connection is replaced.
func TestDefaults_DeadSubscription(t *testing.T) {
	bubble(t, 1, redlock.Config{TTL: time.Hour}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.newManager(redlock.Config{TTL: time.Hour}), "a")
		won := r.lockAsync(r.Manager, "a", redlock.WithBackoff(func(int) time.Duration { return time.Hour }))
		advance(time.Second)
		subscription := slices.Max(r.nodes[0].Conns())
		r.nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			return fakeredis.Action{DropReply: c.Conn == subscription}
		})
		advance(12 * time.Second)
		r.mustUnlock(lock)
		if len(won) == 0 {
			t.Error("the waiter missed the release")
		}
	})
}

// A burst of callers waits for room, while renewals and releases go on.
func TestDefaults_Burst(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		renewed := r.mustLock(r.Manager, "renewed", redlock.WithTTL(300*time.Millisecond), redlock.WithAutoRenew())
		released := r.mustLock(r.Manager, "released")
		r.nodes[0].SetBuffer(16 << 20)
		r.setRoundTrip(80 * time.Millisecond)
		var callers sync.WaitGroup
		for i := range 10_000 {
			callers.Go(func() {
				lock, err := r.TryLock(t.Context(), fmt.Sprint(i))
				if err == nil {
					err = lock.Detach()
				}
				if err != nil {
					t.Errorf("resource %d: error = %v, want nil", i, err)
				}
			})
		}
		synctest.Wait()
		start := time.Now()
		require.NoError(t, released.Unlock(t.Context()))
		require.Between(t, "elapsed time", time.Since(start), 0, 80*time.Millisecond)
		callers.Wait()
		require.NoError(t, renewed.Err())
	})
}

var oneReplica = redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 1}}}

// tryLockMany calls TryLock concurrently for n resources.
func tryLockMany(r *rig, n int) []error {
	errs := make([]error, n)
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() { _, errs[i] = r.TryLock(r.t.Context(), fmt.Sprint(i)) })
	}
	callers.Wait()
	return errs
}

// Concurrent writes share a WAIT, and a dead replica builds no backlog.
func TestReplicas_SharedWait(t *testing.T) {
	bubble(t, 1, oneReplica, func(t *testing.T, r *rig) {
		r.connect()
		for _, err := range tryLockMany(r, 256) {
			require.ErrorContains(t, err, "replicas did not acknowledge")
		}
		r.nodes[0].SetReplicas(1, 3*time.Millisecond)
		start := time.Now()
		require.NoError(t, errors.Join(tryLockMany(r, 256)...))
		require.Between(t, "elapsed time", time.Since(start), 0, 6*time.Millisecond)
		require.Between(t, "WAIT commands", countCommands(r.nodes[0], "WAIT"), 1, 4)
	})
}

// The error of WAIT itself is reported.
func TestReplicas_WaitError(t *testing.T) {
	bubble(t, 1, oneReplica, func(t *testing.T, r *rig) {
		r.nodes[0].Deny("wait")
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "WAIT: NOPERM")
	})
}

// TryLock needs one round trip to find a holder or other data.
func TestTryLock_OneRoundTrip(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "held")
		each(r.nodes, func(n *fakeredis.Node) { n.Do("RPUSH", "list", "x") })
		r.setRoundTrip(rtt)
		start := time.Now()
		_, held := r.TryLock(t.Context(), "held")
		_, list := r.TryLock(t.Context(), "list")
		require.ErrorIs(t, held, redlock.ErrTaken)
		requirelock.ConfigError(t, list, "resource")
		require.Equal(t, "elapsed time", time.Since(start), 2*rtt)
	})
}

// A server that reports version 7 but lacks SET NX GET still works.
func TestTryLock_NoSetWithGet(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(_ *testing.T, r *rig) {
		r.nodes[0].OnCommand(when("SET", fakeredis.Action{Reply: "-ERR syntax error\r\n"}))
		r.mustUnlock(r.mustLock(r.Manager, "a"))
	})
}

// Every dial gets the whole ConnectTimeout, so a server that is slow to accept returns after an outage.
func TestDefaults_SlowRedial(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		slowly := func(ctx context.Context, network, address string) (net.Conn, error) {
			select {
			case <-time.After(900 * time.Millisecond):
				return r.net.DialContext(ctx, network, address)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		m := r.newManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: slowly}}})
		lock := r.mustLock(m, "a", redlock.WithAutoRenew())
		r.nodes[0].Kill()
		advance(1500 * time.Millisecond)
		r.nodes[0].Start()
		advance(20 * time.Second)
		require.NoError(t, lock.Err())
	})
}

// The user "default" logs in with its password alone, which is all that Kvrocks accepts in AUTH.
func TestDefaults_DefaultUser(t *testing.T) {
	nodes := []redlock.Node{{Host: "10.0.0.1", Username: "default", Password: "secret"}}
	bubble(t, 1, redlock.Config{Nodes: nodes}, func(_ *testing.T, r *rig) {
		r.nodes[0].SetPassword("secret")
		r.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "AUTH" && len(c.Args) > 1 {
				a.Reply = "-ERR wrong number of arguments\r\n"
			}
			return a
		})
		r.mustLock(r.Manager, "a")
	})
}

// Unlock ends with its deadline, or with the short wait that a release always gets, however long NodeTimeout is.
func TestUnlock_DeadlineWithNodeTimeout(t *testing.T) {
	forEachCase(t, 3, redlock.Config{NodeTimeout: 5 * time.Second}, map[string][]redlock.LockOption{
		"plain": nil, "token": {jobToken},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		lock := r.mustLock(r.Manager, "a", opts...)
		each(r.nodes, (*fakeredis.Node).Pause)
		for deadline, want := range map[time.Duration]time.Duration{200: 250, 400: 400} {
			start := time.Now()
			err := lock.Unlock(withTimeout(t, deadline*time.Millisecond))
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.Between(t, "elapsed time", time.Since(start), 0, (want+1)*time.Millisecond)
		}
	})
}

// ForceUnlockAll ends with its deadline, even through a client that ignores it.
func TestForceUnlockAll_Deadline(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		r.nodes[0].OnCommand(when("SCAN", fakeredis.Action{Delay: 3 * time.Second}))
		start := time.Now()
		_, err := r.ForceUnlockAll(withTimeout(t, 200*time.Millisecond), "a")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Between(t, "elapsed time", time.Since(start), 0, 200*time.Millisecond)
	})
}

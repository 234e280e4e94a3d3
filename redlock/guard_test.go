package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func guardOf(guard time.Duration, prefix string) redlock.Config {
	return redlock.Config{TTL: time.Second, RestartGuard: guard, KeyPrefix: prefix}
}

func requireNoQuorum(r *rig, m *redlock.Manager) {
	r.t.Helper()
	_, err := m.TryLock(r.t.Context(), "probe")
	require.ErrorIs(r.t, err, redlock.ErrNoQuorum)
}

// The quarantine begins with the restart, also while a manager on the application's clients is idle.
func TestGuard_IdleClient(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		cfg := guardOf(10*time.Second, "")
		for i := range r.nodes {
			cfg.Nodes = append(cfg.Nodes, redlock.Client(r.newClient(redis.Options{Addr: nodeAddress(i)})))
		}
		m := r.newManager(cfg)
		require.NoError(t, m.Admit(t.Context()))
		for _, n := range r.nodes {
			n.StartEmpty()
			advance(cfg.RestartGuard + 3*time.Second)
		}
		r.mustLock(m, "a")
	})
}

// An idle manager leaves a Limiter's permits to the application.
func TestGuard_Limiter(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		cfg := guardOf(time.Second, "")
		client := r.newClient(redis.Options{})
		client.Options().Limiter = new(limiter)
		cfg.Nodes = []redlock.Node{redlock.Client(client)}
		require.NoError(t, r.newManager(cfg).Admit(t.Context()))
		before := r.commandCount()
		advance(time.Minute)
		require.Equal(t, "commands of an idle manager", r.commandCount()-before, 0)
	})
}

// Until Admit completes the raising of a guard, no key outlasts the old one.
func TestGuard_Raise(t *testing.T) {
	bubble(t, 3, guardOf(time.Second, ""), func(t *testing.T, r *rig) {
		require.NoError(t, r.Admit(t.Context()))
		raised := r.newManager(guardOf(10*time.Second, ""))
		lock := r.mustLock(raised, "a")
		_, err := raised.TryLock(t.Context(), "b", redlock.WithTTL(10*time.Second))
		for _, err := range []error{err, lock.Extend(t.Context(), 10*time.Second), lock.ExtendBy(t.Context(), time.Second)} {
			if !errors.Is(err, redlock.ErrNoQuorum) || r.nodes[0].PTTL("a") > time.Second {
				t.Errorf("got %v, want ErrNoQuorum and an unchanged TTL", err)
			}
		}
		require.NoError(t, raised.Admit(t.Context()))
		require.NoError(t, lock.Extend(t.Context(), 10*time.Second))
	})
}

// Repair sets no key on a quarantined node.
func TestGuard_Repair(t *testing.T) {
	bubble(t, 3, guardOf(10*time.Second, ""), func(t *testing.T, r *rig) {
		require.NoError(t, r.Admit(t.Context()))
		r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		r.nodes[0].FlushAll()
		advance(9 * time.Second)
		r.requireKeys("a", 2)
		advance(4 * time.Second)
		r.requireKeys("a", 3)
	})
}

// A service waits for its own guard, and keeps its own longest TTL.
func TestGuard_OtherService(t *testing.T) {
	forEachCase(t, 3, guardOf(10*time.Second, "long:"), map[string]bool{"by time": false, "by Admit": true},
		func(t *testing.T, r *rig, admit bool) {
			short := r.newManager(guardOf(time.Second, "short:"))
			requireNoQuorum(r, short)
			if admit {
				require.NoError(t, short.Admit(t.Context()))
			}
			advance(9 * time.Second)
			r.mustLock(short, "a")
			requireNoQuorum(r, r.Manager)
			advance(2 * time.Second)
			r.mustLock(r.Manager, "a", redlock.WithTTL(10*time.Second))
		})
}

// Admit does not admit a node that restarts after the call began.
func TestAdmit_LaterRestart(t *testing.T) {
	forEachCase(t, 3, guardOf(time.Minute, ""), map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "cut off": func(n *fakeredis.Node) { n.Blackhole(true) },
	}, func(t *testing.T, r *rig, fault func(*fakeredis.Node)) {
		fault(r.nodes[0])
		admitted := make(chan error)
		go func() { admitted <- r.Admit(t.Context()) }()
		advance(300 * time.Millisecond)
		r.nodes[0].Blackhole(false)
		each(r.nodes[:2], (*fakeredis.Node).StartEmpty)
		<-admitted
		advance(5 * time.Second)
		requireNoQuorum(r, r.Manager)
	})
}

// Short-lived managers share one quarantine.
func TestGuard_ShortLivedManagers(t *testing.T) {
	cfg := guardOf(10*time.Second, "")
	bubble(t, 3, cfg, func(t *testing.T, r *rig) {
		for range 4 {
			m := r.newManager(cfg)
			requireNoQuorum(r, m)
			require.NoError(t, m.Close(t.Context()))
			advance(3 * time.Second)
		}
		r.mustLock(r.newManager(cfg), "a")
	})
}

// A late grant with a higher fencing token does not change the lock's token.
func TestFence_LateGrant(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]bool{"late reply": false, "lost reply": true},
		func(t *testing.T, r *rig, lost bool) {
			advanceFences(r.nodes[2], time.Hour)
			r.connect()
			r.nodes[2].SetDelay(10*time.Millisecond, 0)
			r.nodes[2].DropReplies(lost)
			lock := r.mustLock(r.Manager, "a", redlock.WithFence())
			require.NoError(t, lock.Detach())
			advance(time.Second)
			r.nodes[2].DropReplies(false)
			if !lost {
				r.nodes[0].Kill()
			}
			other := r.newManager(redlock.Config{})
			state, err := other.Inspect(t.Context(), "a")
			require.NoError(t, err)
			resumed, err := other.Resume(t.Context(), "a", lock.Token())
			require.NoError(t, err)
			if state.Fence != lock.Fence() || resumed.Fence() != lock.Fence() {
				t.Errorf("Inspect reports %d and Resume %d, want %d", state.Fence, resumed.Fence(), lock.Fence())
			}
		})
}

func guardAndTTL(d time.Duration, prefix string) redlock.Config {
	return redlock.Config{TTL: d, RestartGuard: d, KeyPrefix: prefix}
}

// Admit ends no other service's quarantine.
func TestGuard_AdmitOtherPrefix(t *testing.T) {
	cfg := guardAndTTL(time.Minute, "x:")
	bubble(t, 3, cfg, func(t *testing.T, r *rig) {
		require.NoError(t, r.Admit(t.Context()))
		l := r.mustLock(r.Manager, "a")
		each(r.nodes[:2], (*fakeredis.Node).StartEmpty)
		require.NoError(t, r.newManager(guardAndTTL(time.Minute, "new:")).Admit(t.Context()))
		r.requireExclusion(l, r.newManager(cfg))
	})
}

// A restart does not complete the raising of a guard.
func TestGuard_RaiseByRestart(t *testing.T) {
	short := guardAndTTL(time.Second, "")
	bubble(t, 3, short, func(t *testing.T, r *rig) {
		require.NoError(t, r.Admit(t.Context()))
		require.NoError(t, r.Close(t.Context()))
		each(r.nodes, (*fakeredis.Node).Start)
		long := r.newManager(guardAndTTL(10*time.Second, ""))
		_ = long.Ping(t.Context())
		advance(12 * time.Second)
		cron := r.newManager(short)
		r.mustLock(cron, "b")
		l, err := long.TryLock(t.Context(), "a")
		if err != nil {
			return
		}
		each(r.nodes[:2], (*fakeredis.Node).StartEmpty)
		advance(3 * time.Second)
		r.requireExclusion(l, cron)
	})
}

// Admit does not admit nodes that restart during the call.
func TestGuard_AdmitStalledMajority(t *testing.T) {
	bubble(t, 3, guardAndTTL(time.Minute, ""), func(t *testing.T, r *rig) {
		require.NoError(t, r.Admit(t.Context()))
		l := r.mustLock(r.Manager, "a")
		each(r.nodes[:2], func(n *fakeredis.Node) { n.Stall(true) })
		m := r.newManager(guardAndTTL(time.Minute, ""))
		go m.Admit(t.Context())
		advance(800 * time.Millisecond)
		each(r.nodes[:2], func(n *fakeredis.Node) { n.StartEmpty(); n.Stall(false) })
		advance(5 * time.Second)
		r.requireExclusion(l, m)
	})
}

// Admit admits a healthy node in another region.
func TestGuard_AdmitFarNode(t *testing.T) {
	bubble(t, 3, guardAndTTL(time.Hour, ""), func(t *testing.T, r *rig) {
		r.nodes[2].SetDelay(70*time.Millisecond, 70*time.Millisecond)
		require.NoError(t, r.Admit(t.Context()))
		advance(10 * time.Second)
		r.mustLock(r.Manager, "a")
		advance(time.Second)
		r.requireKeys("a", 3)
	})
}

// Admit returns when its context is done, even if a user's client does not.
func TestAdmit_ClientHangs(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		cfg := guardOf(time.Minute, "")
		cfg.Nodes = []redlock.Node{redlock.Client(r.newClient(redis.Options{}))}
		r.nodes[0].Pause()
		start := time.Now()
		err := r.newManager(cfg).Admit(withTimeout(t, time.Second))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Between(t, "elapsed time", time.Since(start), 0, time.Second)
	})
}

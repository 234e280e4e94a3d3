package redlock_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// newPartitionedManager returns a manager that cannot dial one node while cut is set.
func newPartitionedManager(r *rig, node int, cut *atomic.Bool) *redlock.Manager {
	var cfg redlock.Config
	for i := range r.nodes {
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: fmt.Sprintf("10.0.0.%d", i+1)})
	}
	cfg.Nodes[node].Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		if cut.Load() {
			return nil, syscall.ECONNREFUSED
		}
		return r.net.DialContext(ctx, network, address)
	}
	return r.newManager(cfg)
}

// A manager that reconnects does not delete the key of the next user of its token.
func TestWithToken_NextUser(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]redlock.LockOption{
		"TTL": redlock.WithTTL(time.Minute), "no expiry": redlock.WithNoExpiry(),
	}, func(t *testing.T, r *rig, expiry redlock.LockOption) {
		var cut atomic.Bool
		first := r.mustLock(newPartitionedManager(r, 1, &cut), "a", redlock.WithToken("job"), expiry)
		cut.Store(true)
		r.nodes[1].StartEmpty()
		r.mustUnlock(first)
		second := r.lockOnBareMajority(redlock.WithToken("job"), expiry)
		cut.Store(false)
		for range 50 {
			advance(100 * time.Millisecond)
			require.Equal(t, "EXISTS a on node 1", r.nodes[1].Exists("a"), true)
		}
		r.mustUnlock(second)
	})
}

// No release follows an unanswered acquire, which may yet find the next user's key.
func TestWithToken_DelayedAcquire(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		delayed, deliver := r.nodes[1].Conns()[0], make(chan struct{})
		r.nodes[1].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Conn == delayed {
				a.Until = deliver
			}
			return a
		})
		r.mustUnlock(r.mustLock(r.Manager, "a", redlock.WithToken("job")))
		r.mustLock(r.newManager(redlock.Config{}), "a", redlock.WithToken("job"))
		close(deliver)
		advance(time.Second)
		r.requireKeys("a", 3)
	})
}

// A manager can reuse its token at once after an Unlock that failed.
func TestWithToken_AfterFailedUnlock(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(time.Hour))
		r.nodes[0].Kill()
		require.ErrorIs(t, first.Unlock(t.Context()), redlock.ErrNoQuorum)
		r.nodes[0].Start()
		advance(3 * time.Second)
		r.mustUnlock(r.mustLock(r.Manager, "a", redlock.WithToken("job")))
		r.requireKeys("a", 0)
	})
}

// Nothing is released while a lock is live, even on a node whose grant was lost.
func TestRelease_NotWhileLive(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[2].OnCommand(when("SET", fakeredis.Action{CutReply: true}))
		lock := r.mustLock(r.Manager, "a")
		advance(3 * time.Second)
		r.requireKeys("a", 3)
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}

// Close names the nodes on which a caller-chosen token may have left a key.
func TestClose_AbandonedKeys(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		each(r.nodes[:2], (*fakeredis.Node).Pause)
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("job"), redlock.WithTTL(time.Hour))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		advance(5 * time.Second)
		each(r.nodes[:2], (*fakeredis.Node).Resume)
		advance(5 * time.Second)
		r.requireKeys("a", 2)
		if err := r.Close(t.Context()); !strings.HasSuffix(fmt.Sprint(err), nodeAddress(0)+", "+nodeAddress(1)) {
			t.Errorf("got %v, want the two nodes", err)
		}
	})
}

// Any string is a lock, whatever its length.
func TestLock_LongForeignValue(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		each(r.nodes, func(n *fakeredis.Node) { n.Set("a", strings.Repeat("x", 100_000), 5*time.Second) })
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		_, err := r.Lock(t.Context(), "a")
		require.NoError(t, err)
	})
}

func failUnlock(r *rig, l *redlock.Lock) {
	each(r.nodes, (*fakeredis.Node).Kill)
	require.ErrorIs(r.t, l.Unlock(r.t.Context()), redlock.ErrNoQuorum)
	each(r.nodes, (*fakeredis.Node).Start)
}

// A failed Unlock gives no right to the next user's key.
func TestWithToken_TakeoverAfterTTL(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a", jobToken)
		advance(50 * time.Second)
		failUnlock(r, l)
		advance(30 * time.Second)
		r.requireExclusion(r.mustLock(r.newManager(redlock.Config{}), "a", jobToken), r.Manager, jobToken)
	})
}

// A later successful Unlock ends the right to take over.
func TestWithToken_TakeoverNoExpiry(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		failUnlock(r, r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry()))
		advance(3500 * time.Millisecond)
		r.mustUnlock(r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry()))
		b := r.mustLock(r.newManager(redlock.Config{}), "a", jobToken, redlock.WithNoExpiry())
		advance(time.Minute)
		r.requireExclusion(b, r.Manager, jobToken, redlock.WithNoExpiry())
	})
}

// A repeated Unlock spares a later lock that was handed over.
func TestWithToken_RepeatedUnlock(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry())
		failUnlock(r, first)
		advance(3500 * time.Millisecond)
		require.NoError(t, r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry()).Detach())
		b, err := r.newManager(redlock.Config{}).Resume(t.Context(), "a", "job")
		require.NoError(t, err)
		_ = first.Unlock(t.Context())
		r.requireExclusion(b, r.newManager(redlock.Config{}))
	})
}

// A refused attempt with the holder's token does not harm the holder.
func TestWithToken_RefusedAttempt(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		other := r.newManager(redlock.Config{})
		require.NoError(t, other.Ping(t.Context()))
		l := r.lockOnBareMajority(jobToken)
		r.nodes[0].Blackhole(true)
		go other.TryLock(t.Context(), "a", jobToken)
		advance(10 * time.Millisecond)
		require.NoError(t, l.Extend(t.Context(), time.Hour))
		advance(20 * time.Second)
		r.clearFaults(0)
		r.requireExclusion(l, r.newManager(redlock.Config{}))
	})
}

// A rolling restart leaves an unlocked resource available.
func TestWithToken_RollingLeftover(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		for i := range 2 {
			l := r.mustLock(r.Manager, "a", redlock.WithToken(fmt.Sprint("unique", i)), redlock.WithTTL(time.Hour))
			r.nodes[i].Kill()
			require.NoError(t, l.Unlock(t.Context()))
			r.nodes[i].Start()
			advance(10 * time.Second)
		}
		r.requireKeys("a", 0)
		r.mustLock(r.Manager, "a")
	})
}

// An earlier holder's key does not cost a renewed lock its fault tolerance.
func TestWithToken_LeftoverLosesLock(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a", jobToken, redlock.WithTTL(time.Hour))
		r.nodes[0].Kill()
		r.mustUnlock(l)
		r.nodes[0].Start()
		l = r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		advance(30 * time.Second)
		r.nodes[1].Kill()
		advance(20 * time.Second)
		require.NoError(t, l.Err())
	})
}

// A late grant does not change the fence while a node is down.
func TestWithToken_FenceNodeDown(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		advanceFences(r.nodes[2], time.Hour)
		r.connect()
		r.nodes[2].SetDelay(0, 300*time.Millisecond)
		l := r.mustLock(r.Manager, "a", redlock.WithFence(), jobToken)
		advance(time.Second)
		r.clearFaults(2)
		r.nodes[0].Kill()
		s, err := r.Inspect(t.Context(), "a")
		if err != nil || s.Fence != l.Fence() {
			t.Errorf("got %d, %v, want %d", s.Fence, err, l.Fence())
		}
		require.NoError(t, l.Detach())
	})
}

// Resume keeps the token intact when only some nodes store a fencing token with it.
func TestResume_MixedFences(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].Set("a", "job1\x1f42", time.Minute)
		r.nodes[1].Set("a", "job1", time.Minute)
		lock, err := r.Resume(t.Context(), "a", "job1")
		require.NoError(t, err)
		require.NoError(t, lock.Extend(t.Context(), 0))
		advance(time.Second)
	})
}

// Close reports a node on which an earlier acquire with the same token may still execute.
func TestClose_DelayedAcquire(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].Deny("client|kill")
		r.connect()
		r.dropConnections()
		r.mustUnlock(r.mustLock(r.Manager, "a", jobToken))
		require.ErrorContains(t, r.Close(t.Context()), "unconfirmed", nodeAddress(0))
	})
}

// An acquire that takes over a key never shortens it, even if it executes after an extension.
func TestWithToken_DelayedTakeover(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		n := r.nodes[0]
		failUnlock(r, r.mustLock(r.Manager, "a", jobToken))
		advance(3 * time.Second)
		lock := r.mustLock(r.Manager, "a", jobToken)
		commands := n.Commands()
		takeover := commands[len(commands)-1]
		require.NoError(t, lock.Extend(t.Context(), time.Hour))
		n.Do(append([]string{"EVAL", scripts.Acquire}, takeover.Args[1:]...)...)
		if left := n.PTTL("a"); takeover.Args[5] != "1" || left < lock.Remaining() {
			t.Errorf("after %q, the key lasts %v and the lock %v", takeover.Args[1:], left, lock.Remaining())
		}
		r.mustUnlock(lock)
	})
}

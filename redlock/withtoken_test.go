package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// requireNextUserSafe has another manager acquire with jobToken, and requires that it still excludes
// others after the wait.
func requireNextUserSafe(r *rig, wait time.Duration) {
	r.t.Helper()
	next := r.mustLock(r.newManager(redlock.Config{}), "a", jobToken)
	faketime.Sleep(wait)
	requirelock.Taken(r.t, r.newManager(redlock.Config{}), "a")
	require.NoError(r.t, next.Err())
	faketime.Sleep(30 * time.Second)
}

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

// failUnlock calls Unlock while all nodes are down.
func failUnlock(r *rig, l *redlock.Lock) {
	each(r.nodes, (*fakeredis.Node).Kill)
	require.ErrorIs(r.t, l.Unlock(r.t.Context()), redlock.ErrNoQuorum)
	each(r.nodes, (*fakeredis.Node).Start)
}

// A caller-chosen token can be used again at once, whatever its first use has left in doubt.
func TestWithToken_ImmediateReuse(t *testing.T) {
	t.Parallel()
	loading := func(node *fakeredis.Node) { node.FailWith("del", "LOADING Redis is loading the dataset in memory") }
	for name, fault := range map[string][2]func(*fakeredis.Node){ // before the acquire, and before the release
		"nothing":            {func(*fakeredis.Node) {}, func(*fakeredis.Node) {}},
		"acquire unanswered": {(*fakeredis.Node).Pause, func(*fakeredis.Node) {}},
		"release unanswered": {func(*fakeredis.Node) {}, (*fakeredis.Node).Pause},
		"release not sent":   {func(*fakeredis.Node) {}, (*fakeredis.Node).Kill},
		"release refused":    {func(*fakeredis.Node) {}, loading},
	} {
		for _, away := range []time.Duration{0, 5 * time.Second} { // its connection lives, or not
			t.Run(fmt.Sprintf("%s, for %v", name, away), func(t *testing.T) {
				onBothTransports(t, 3, func(t *testing.T, r *rig) {
					r.connect()
					fault[0](r.nodes[2])
					first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
					fault[1](r.nodes[2])
					r.mustUnlock(first)
					second := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithAutoRenew())
					faketime.Advance(away)
					r.nodes[2].FailWith("del", "")
					r.clearFaults(2)
					requireStaysHeld(r, second)
					r.mustUnlock(second)
					r.requireKeys("a", 0)
				})
			})
		}
	}
}

// A paused server that later executes the commands of a closed connection keeps no key, and deletes no
// later lock.
func TestWithToken_BufferedRelease(t *testing.T) {
	t.Parallel()
	for _, deny := range []bool{false, true} {
		t.Run(fmt.Sprintf("CLIENT KILL denied %v", deny), func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				if deny {
					each(r.nodes, func(node *fakeredis.Node) { node.Deny("client|kill") })
				}
				first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
				each(r.nodes[:2], (*fakeredis.Node).Pause)
				require.ErrorIs(t, first.Unlock(t.Context()), redlock.ErrNoQuorum)
				_, err := r.TryLock(t.Context(), "b", redlock.WithTTL(time.Minute))
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				faketime.Advance(5 * time.Second) // the connections have been given up
				each(r.nodes[:2], (*fakeredis.Node).Resume)
				faketime.Advance(time.Second)
				second := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithAutoRenew())
				requireStaysHeld(r, second)
				r.requireKeys("b", 0)
			})
		})
	}
}

// A canceled call with a caller-chosen token leaves no key, and can be retried.
func TestWithToken_Canceled(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.connect()
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(20*time.Millisecond, 20*time.Millisecond) })
		_, err := r.TryLock(withTimeout(t, 10*time.Millisecond), "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		faketime.Advance(cleanupTime)
		r.requireKeys("a", 0)
		_, err = r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
	})
}

// Lock with a caller-chosen token waits for a slow first connection.
func TestWithToken_SlowConnection(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(50*time.Millisecond, 50*time.Millisecond) })
		lock, err := r.Lock(withTimeout(t, 5*time.Second), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
		r.mustUnlock(lock)
	})
}

// A failed attempt does not cancel the pending release of an earlier use of its token.
func TestWithToken_FailedAttempt(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		refuse := func(line string) {
			r.nodes[2].FailWith("set", line)
			r.nodes[2].FailWith("del", line)
		}
		first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Hour))
		refuse("LOADING Redis is loading the dataset in memory")
		r.mustUnlock(first)
		r.mustLock(r.newManager(redlock.Config{}), "a", redlock.WithTTL(time.Minute))
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"), redlock.WithTTL(2*time.Second))
		require.ErrorIs(t, err, redlock.ErrTaken)
		faketime.Advance(10 * time.Second)
		refuse("")
		faketime.Advance(10 * time.Second)
		r.requireKeys("a", 2)
	})
}

// A refused attempt with a caller-chosen token is released only on the nodes that granted it.
func TestWithToken_RollBack(t *testing.T) {
	t.Parallel()
	bubble(t, 5, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		r.nodes[0].Set("a", "mine", time.Minute) // an earlier use, by another process
		each(r.nodes[1:4], func(node *fakeredis.Node) { node.Set("a", "thief", time.Minute) })
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.ErrorIs(t, err, redlock.ErrTaken)
		faketime.Advance(20 * time.Second)
		require.Equal(t, "GET a on node 0", r.nodes[0].Get("a"), "mine")
		require.Equal(t, "EXISTS a on node 4", r.nodes[4].Exists("a"), false)
	})
}

// A release that waits for a pooled connection beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForPool(t *testing.T) {
	faketime.WaitsForPool(t)
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		c := useClient(r, redis.Options{PoolSize: 1, PipelinePoolSize: -1})
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(5*time.Second))
		faketime.Sleep(4 * time.Second)
		conn := c.Conn()
		conn.Ping(t.Context())
		time.AfterFunc(1500*time.Millisecond, func() { conn.Close() })
		go func() {
			if err := l.Unlock(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("Unlock = %v, want ErrNoQuorum", err)
			}
		}()
		faketime.Sleep(1100 * time.Millisecond)
		requireNextUserSafe(r, time.Second)
	})
}

// A release that waits for credentials beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForLogin(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		var slow atomic.Bool
		useClient(r, redis.Options{ConnMaxIdleTime: time.Second, CredentialsProvider: func() (string, string) {
			if slow.Swap(false) {
				faketime.Sleep(1500 * time.Millisecond)
			}
			return "", ""
		}})
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(5*time.Second))
		faketime.Sleep(4 * time.Second)
		slow.Store(true)
		go func() { _ = l.Unlock(t.Context()) }() // it may find the key expired, or time out
		faketime.Sleep(1100 * time.Millisecond)
		require.Equal(t, "the release needed a login", !slow.Load(), true)
		requireNextUserSafe(r, time.Second)
	})
}

// A release that waits behind other calls beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForRoom(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		var ls []*redlock.Lock
		for i := range 2048 {
			ls = append(ls, r.mustLock(r.Manager, fmt.Sprint(i)))
		}
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(time.Second))
		faketime.Sleep(900 * time.Millisecond)
		for _, n := range r.nodes {
			n.SetBuffer(16 << 20)
			n.SetDelay(0, 300*time.Millisecond)
		} // only replies are slow
		for _, x := range ls {
			go x.Unlock(t.Context())
		}
		synctest.Wait()
		go func() {
			if err := l.Unlock(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("Unlock = %v, want ErrNoQuorum", err)
			}
		}()
		synctest.Wait()
		r.setRoundTrip(0)
		faketime.Sleep(150 * time.Millisecond)
		requireNextUserSafe(r, time.Second)
	})
}

// With a caller-chosen token, Do outlasts a stall that breaks the connection, at either end.
func TestWithToken_LongStall(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		stalls := 0
		stall := func(context.Context, *redlock.Lock) error {
			stalls++
			r.nodes[0].Pause()
			time.AfterFunc(3*time.Second, r.nodes[0].Resume)
			return nil
		}
		r.connect()
		require.NoError(t, stall(t.Context(), nil))
		require.NoError(t, r.Do(t.Context(), "a", stall, jobToken, redlock.WithWait(30*time.Second)))
		require.Equal(t, "stalls", stalls, 2)
	})
}

// A manager that reconnects does not delete the key of the next user of its token.
func TestWithToken_NextUser(t *testing.T) {
	t.Parallel()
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
			faketime.Advance(100 * time.Millisecond)
			require.Equal(t, "EXISTS a on node 1", r.nodes[1].Exists("a"), true)
		}
		r.mustUnlock(second)
	})
}

// No release follows an unanswered acquire, which may yet find the next user's key.
func TestWithToken_DelayedAcquire(t *testing.T) {
	t.Parallel()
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
		faketime.Advance(time.Second)
		r.requireKeys("a", 3)
	})
}

// A manager can reuse its token at once after an Unlock that failed.
func TestWithToken_AfterFailedUnlock(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(time.Hour))
		r.nodes[0].Kill()
		require.ErrorIs(t, first.Unlock(t.Context()), redlock.ErrNoQuorum)
		r.nodes[0].Start()
		faketime.Advance(3 * time.Second)
		r.mustUnlock(r.mustLock(r.Manager, "a", redlock.WithToken("job")))
		r.requireKeys("a", 0)
	})
}

// A failed Unlock gives no right to the next user's key.
func TestWithToken_TakeoverAfterTTL(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a", jobToken)
		faketime.Advance(50 * time.Second)
		failUnlock(r, l)
		faketime.Advance(30 * time.Second)
		r.requireExclusion(r.mustLock(r.newManager(redlock.Config{}), "a", jobToken), r.Manager, jobToken)
	})
}

// A later successful Unlock ends the right to take over.
func TestWithToken_TakeoverNoExpiry(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		failUnlock(r, r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry()))
		faketime.Advance(3500 * time.Millisecond)
		r.mustUnlock(r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry()))
		b := r.mustLock(r.newManager(redlock.Config{}), "a", jobToken, redlock.WithNoExpiry())
		faketime.Advance(time.Minute)
		r.requireExclusion(b, r.Manager, jobToken, redlock.WithNoExpiry())
	})
}

// A repeated Unlock spares a later lock that was handed over.
func TestWithToken_RepeatedUnlock(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		first := r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry())
		failUnlock(r, first)
		faketime.Advance(3500 * time.Millisecond)
		require.NoError(t, r.mustLock(r.Manager, "a", jobToken, redlock.WithNoExpiry()).Detach())
		b, err := r.newManager(redlock.Config{}).Resume(t.Context(), "a", "job")
		require.NoError(t, err)
		_ = first.Unlock(t.Context())
		r.requireExclusion(b, r.newManager(redlock.Config{}))
	})
}

// A refused attempt with the holder's token does not harm the holder.
func TestWithToken_RefusedAttempt(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		other := r.newManager(redlock.Config{})
		require.NoError(t, other.Ping(t.Context()))
		l := r.lockOnBareMajority(jobToken)
		r.nodes[0].Blackhole(true)
		go other.TryLock(t.Context(), "a", jobToken)
		faketime.Advance(10 * time.Millisecond)
		r.mustExtend(l, time.Hour)
		faketime.Advance(20 * time.Second)
		r.clearFaults(0)
		r.requireExclusion(l, r.newManager(redlock.Config{}))
	})
}

// A rolling restart leaves an unlocked resource available.
func TestWithToken_RollingLeftover(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		for i := range 2 {
			l := r.mustLock(r.Manager, "a", redlock.WithToken(fmt.Sprint("unique", i)), redlock.WithTTL(time.Hour))
			r.nodes[i].Kill()
			require.NoError(t, l.Unlock(t.Context()))
			r.nodes[i].Start()
			faketime.Advance(10 * time.Second)
		}
		r.requireKeys("a", 0)
		r.mustLock(r.Manager, "a")
	})
}

// An earlier holder's key does not cost a renewed lock its fault tolerance.
func TestWithToken_LeftoverLosesLock(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a", jobToken, redlock.WithTTL(time.Hour))
		r.nodes[0].Kill()
		r.mustUnlock(l)
		r.nodes[0].Start()
		l = r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		faketime.Advance(30 * time.Second)
		r.nodes[1].Kill()
		faketime.Advance(20 * time.Second)
		require.NoError(t, l.Err())
	})
}

// An acquire that takes over a key never shortens it, even if it executes after an extension.
func TestWithToken_DelayedTakeover(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		n := r.nodes[0]
		failUnlock(r, r.mustLock(r.Manager, "a", jobToken))
		faketime.Advance(3 * time.Second)
		lock := r.mustLock(r.Manager, "a", jobToken)
		commands := n.Commands()
		takeover := commands[len(commands)-1]
		r.mustExtend(lock, time.Hour)
		n.Do(append([]string{"EVAL", scripts.Acquire}, takeover.Args[1:]...)...)
		if left := n.PTTL("a"); takeover.Args[5] != "1" || left < lock.Remaining() {
			t.Errorf("after %q, the key lasts %v and the lock %v", takeover.Args[1:], left, lock.Remaining())
		}
		r.mustUnlock(lock)
	})
}

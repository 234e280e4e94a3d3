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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// requireNextUserSafe has another manager acquire with rig.JobToken, and requires that it still excludes
// others after the wait.
func requireNextUserSafe(r *rig.Rig, wait time.Duration) {
	r.T.Helper()
	next := r.MustLock(r.NewManager(redlock.Config{}), "a", rig.JobToken)
	faketime.Sleep(wait)
	requirelock.Taken(r.T, r.NewManager(redlock.Config{}), "a")
	require.NoError(r.T, next.Err())
	faketime.Sleep(30 * time.Second)
}

// newPartitionedManager returns a manager that cannot dial one node while cut is set.
func newPartitionedManager(r *rig.Rig, node int, cut *atomic.Bool) *redlock.Manager {
	var cfg redlock.Config
	for i := range r.Nodes {
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: fmt.Sprintf("10.0.0.%d", i+1)})
	}
	cfg.Nodes[node].Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		if cut.Load() {
			return nil, syscall.ECONNREFUSED
		}
		return r.Net.DialContext(ctx, network, address)
	}
	return r.NewManager(cfg)
}

// failUnlock calls Unlock while all nodes are down.
func failUnlock(r *rig.Rig, l *redlock.Lock) {
	rig.Each(r.Nodes, (*fakeredis.Node).Kill)
	require.ErrorIs(r.T, l.Unlock(r.T.Context()), redlock.ErrNoQuorum)
	rig.Each(r.Nodes, (*fakeredis.Node).Start)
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
				rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
					r.Connect()
					fault[0](r.Nodes[2])
					first := r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
					fault[1](r.Nodes[2])
					r.MustUnlock(first)
					second := r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithAutoRenew())
					faketime.Advance(away)
					r.Nodes[2].FailWith("del", "")
					r.ClearFaults(2)
					requireStaysHeld(r, second)
					r.MustUnlock(second)
					r.RequireKeys("a", 0)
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
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				if deny {
					rig.Each(r.Nodes, func(node *fakeredis.Node) { node.Deny("client|kill") })
				}
				first := r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
				rig.Each(r.Nodes[:2], (*fakeredis.Node).Pause)
				require.ErrorIs(t, first.Unlock(t.Context()), redlock.ErrNoQuorum)
				_, err := r.TryLock(t.Context(), "b", redlock.WithTTL(time.Minute))
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				faketime.Advance(5 * time.Second) // the connections have been given up
				rig.Each(r.Nodes[:2], (*fakeredis.Node).Resume)
				faketime.Advance(time.Second)
				second := r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithAutoRenew())
				requireStaysHeld(r, second)
				r.RequireKeys("b", 0)
			})
		})
	}
}

// A canceled call with a caller-chosen token leaves no key, and can be retried.
func TestWithToken_Canceled(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(20*time.Millisecond, 20*time.Millisecond) })
		ctx := rig.WithTimeout(t, 10*time.Millisecond)
		_, err := r.TryLock(ctx, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 0)
		_, err = r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
	})
}

// Lock with a caller-chosen token waits for a slow first connection.
func TestWithToken_SlowConnection(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(50*time.Millisecond, 50*time.Millisecond) })
		lock, err := r.Lock(rig.WithTimeout(t, 5*time.Second), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
		r.MustUnlock(lock)
	})
}

// A failed attempt does not cancel the pending release of an earlier use of its token.
func TestWithToken_FailedAttempt(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		refuse := func(line string) {
			r.Nodes[2].FailWith("set", line)
			r.Nodes[2].FailWith("del", line)
		}
		first := r.MustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Hour))
		refuse("LOADING Redis is loading the dataset in memory")
		r.MustUnlock(first)
		r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(time.Minute))
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"), redlock.WithTTL(2*time.Second))
		require.ErrorIs(t, err, redlock.ErrTaken)
		faketime.Advance(10 * time.Second)
		refuse("")
		faketime.Advance(10 * time.Second)
		r.RequireKeys("a", 2)
	})
}

// A refused attempt with a caller-chosen token is released only on the nodes that granted it.
func TestWithToken_RollBack(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Set("a", "mine", time.Minute) // an earlier use, by another process
		rig.Each(r.Nodes[1:4], func(node *fakeredis.Node) { node.Set("a", "thief", time.Minute) })
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.ErrorIs(t, err, redlock.ErrTaken)
		faketime.Advance(20 * time.Second)
		require.Equal(t, "GET a on node 0", r.Nodes[0].Get("a"), "mine")
		require.Equal(t, "EXISTS a on node 4", r.Nodes[4].Exists("a"), false)
	})
}

// A release that waits for a pooled connection beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForPool(t *testing.T) {
	faketime.WaitsForPool(t)
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		c := rig.UseClient(r, redis.Options{PoolSize: 1, PipelinePoolSize: -1})
		l := r.MustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(5*time.Second))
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
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		var slow atomic.Bool
		rig.UseClient(r, redis.Options{ConnMaxIdleTime: time.Second, CredentialsProvider: func() (string, string) {
			if slow.Swap(false) {
				faketime.Sleep(1500 * time.Millisecond)
			}
			return "", ""
		}})
		l := r.MustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(5*time.Second))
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
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		var ls []*redlock.Lock
		for i := range 2048 {
			ls = append(ls, r.MustLock(r.Manager, fmt.Sprint(i)))
		}
		l := r.MustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(time.Second))
		faketime.Sleep(900 * time.Millisecond)
		for _, n := range r.Nodes {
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
		r.SetRoundTrip(0)
		faketime.Sleep(150 * time.Millisecond)
		requireNextUserSafe(r, time.Second)
	})
}

// With a caller-chosen token, Do outlasts a stall that breaks the connection, at either end.
func TestWithToken_LongStall(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		stalls := 0
		stall := func(context.Context, *redlock.Lock) error {
			stalls++
			r.Nodes[0].Pause()
			time.AfterFunc(3*time.Second, r.Nodes[0].Resume)
			return nil
		}
		r.Connect()
		require.NoError(t, stall(t.Context(), nil))
		require.NoError(t, r.Do(t.Context(), "a", stall, rig.JobToken, redlock.WithWait(30*time.Second)))
		require.Equal(t, "stalls", stalls, 2)
	})
}

// A manager that reconnects does not delete the key of the next user of its token.
func TestWithToken_NextUser(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]redlock.LockOption{
		"TTL": redlock.WithTTL(time.Minute), "no expiry": redlock.WithNoExpiry(),
	}, func(t *testing.T, r *rig.Rig, expiry redlock.LockOption) {
		var cut atomic.Bool
		first := r.MustLock(newPartitionedManager(r, 1, &cut), "a", redlock.WithToken("job"), expiry)
		cut.Store(true)
		r.Nodes[1].StartEmpty()
		r.MustUnlock(first)
		second := r.LockOnBareMajority(redlock.WithToken("job"), expiry)
		cut.Store(false)
		for range 50 {
			faketime.Advance(100 * time.Millisecond)
			require.Equal(t, "EXISTS a on node 1", r.Nodes[1].Exists("a"), true)
		}
		r.MustUnlock(second)
	})
}

// No release follows an unanswered acquire, which may yet find the next user's key.
func TestWithToken_DelayedAcquire(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		delayed, deliver := r.Nodes[1].Conns()[0], make(chan struct{})
		r.Nodes[1].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Conn == delayed {
				a.Until = deliver
			}
			return a
		})
		r.MustUnlock(r.MustLock(r.Manager, "a", redlock.WithToken("job")))
		r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithToken("job"))
		close(deliver)
		faketime.Advance(time.Second)
		r.RequireKeys("a", 3)
	})
}

// A manager can reuse its token at once after an Unlock that failed.
func TestWithToken_AfterFailedUnlock(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(time.Hour))
		r.Nodes[0].Kill()
		require.ErrorIs(t, first.Unlock(t.Context()), redlock.ErrNoQuorum)
		r.Nodes[0].Start()
		faketime.Advance(3 * time.Second)
		r.MustUnlock(r.MustLock(r.Manager, "a", redlock.WithToken("job")))
		r.RequireKeys("a", 0)
	})
}

// A failed Unlock gives no right to the next user's key.
func TestWithToken_TakeoverAfterTTL(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig.Rig) {
		l := r.MustLock(r.Manager, "a", rig.JobToken)
		faketime.Advance(50 * time.Second)
		failUnlock(r, l)
		faketime.Advance(30 * time.Second)
		r.RequireExclusion(r.MustLock(r.NewManager(redlock.Config{}), "a", rig.JobToken), r.Manager, rig.JobToken)
	})
}

// A later successful Unlock ends the right to take over.
func TestWithToken_TakeoverNoExpiry(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		failUnlock(r, r.MustLock(r.Manager, "a", rig.JobToken, redlock.WithNoExpiry()))
		faketime.Advance(3500 * time.Millisecond)
		r.MustUnlock(r.MustLock(r.Manager, "a", rig.JobToken, redlock.WithNoExpiry()))
		b := r.MustLock(r.NewManager(redlock.Config{}), "a", rig.JobToken, redlock.WithNoExpiry())
		faketime.Advance(time.Minute)
		r.RequireExclusion(b, r.Manager, rig.JobToken, redlock.WithNoExpiry())
	})
}

// A repeated Unlock spares a later lock that was handed over.
func TestWithToken_RepeatedUnlock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		first := r.MustLock(r.Manager, "a", rig.JobToken, redlock.WithNoExpiry())
		failUnlock(r, first)
		faketime.Advance(3500 * time.Millisecond)
		require.NoError(t, r.MustLock(r.Manager, "a", rig.JobToken, redlock.WithNoExpiry()).Detach())
		b, err := r.NewManager(redlock.Config{}).Resume(t.Context(), "a", "job")
		require.NoError(t, err)
		_ = first.Unlock(t.Context())
		r.RequireExclusion(b, r.NewManager(redlock.Config{}))
	})
}

// A refused attempt with the holder's token does not harm the holder.
func TestWithToken_RefusedAttempt(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		other := r.NewManager(redlock.Config{})
		require.NoError(t, other.Ping(t.Context()))
		l := r.LockOnBareMajority(rig.JobToken)
		r.Nodes[0].Blackhole(true)
		go other.TryLock(t.Context(), "a", rig.JobToken)
		faketime.Advance(10 * time.Millisecond)
		r.MustExtend(l, time.Hour)
		faketime.Advance(20 * time.Second)
		r.ClearFaults(0)
		r.RequireExclusion(l, r.NewManager(redlock.Config{}))
	})
}

// A rolling restart leaves an unlocked resource available.
func TestWithToken_RollingLeftover(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for i := range 2 {
			l := r.MustLock(r.Manager, "a", redlock.WithToken(fmt.Sprint("unique", i)), redlock.WithTTL(time.Hour))
			r.Nodes[i].Kill()
			require.NoError(t, l.Unlock(t.Context()))
			r.Nodes[i].Start()
			faketime.Advance(10 * time.Second)
		}
		r.RequireKeys("a", 0)
		r.MustLock(r.Manager, "a")
	})
}

// An earlier holder's key does not cost a renewed lock its fault tolerance.
func TestWithToken_LeftoverLosesLock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		l := r.MustLock(r.Manager, "a", rig.JobToken, redlock.WithTTL(time.Hour))
		r.Nodes[0].Kill()
		r.MustUnlock(l)
		r.Nodes[0].Start()
		l = r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		faketime.Advance(30 * time.Second)
		r.Nodes[1].Kill()
		faketime.Advance(20 * time.Second)
		require.NoError(t, l.Err())
	})
}

// An acquire that takes over a key never shortens it, even if it executes after an extension.
func TestWithToken_DelayedTakeover(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		n := r.Nodes[0]
		failUnlock(r, r.MustLock(r.Manager, "a", rig.JobToken))
		faketime.Advance(3 * time.Second)
		lock := r.MustLock(r.Manager, "a", rig.JobToken)
		commands := n.Commands()
		takeover := commands[len(commands)-1]
		r.MustExtend(lock, time.Hour)
		n.Do(append([]string{"EVAL", scripts.Acquire}, takeover.Args[1:]...)...)
		if left := n.PTTL("a"); takeover.Args[5] != "1" || left < lock.Remaining() {
			t.Errorf("after %q, the key lasts %v and the lock %v", takeover.Args[1:], left, lock.Remaining())
		}
		r.MustUnlock(lock)
	})
}

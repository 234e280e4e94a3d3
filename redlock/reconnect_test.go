package redlock_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// useClient replaces the rig's manager with one on a client for the first node.
func useClient(r *rig, options redis.Options) *redis.Client {
	client := r.newClient(options)
	r.Manager = r.newManager(onClient(client))
	return client
}

// fillPool leaves n idle connections in the client's pipeline pool.
func fillPool(r *rig, c *redis.Client, n int) {
	r.setRoundTrip(2 * time.Millisecond)
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() { p := c.Pipeline(); p.Ping(context.Background()); p.Exec(context.Background()) })
	}
	wg.Wait()
}

// requireNextUserSafe has another manager acquire with jobToken, and requires that it still excludes
// others after the wait.
func requireNextUserSafe(r *rig, wait time.Duration) {
	r.t.Helper()
	next := r.mustLock(r.newManager(redlock.Config{}), "a", jobToken)
	sleep(wait)
	requirelock.Taken(r.t, r.newManager(redlock.Config{}), "a")
	require.NoError(r.t, next.Err())
	sleep(30 * time.Second)
}

// Calls and renewed locks survive the silent loss of all pooled connections.
func TestClient_DeadPool(t *testing.T) {
	for _, idle := range []int{1, 2, 4, 10} {
		for _, what := range []string{"do", "hold"} {
			t.Run(fmt.Sprint(what, idle), func(t *testing.T) {
				bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
					fillPool(r, useClient(r, redis.Options{}), idle)
					l := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
					r.dropConnections()
					if what == "do" {
						require.NoError(t, r.Do(t.Context(), "b", noWork))
						return
					}
					sleep(20 * time.Second)
					require.NoError(t, l.Err())
				})
			})
		}
	}
}

// A renewed lock with a short TTL survives the silent loss of its connection.
func TestRenewal_DeadConnection(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a", redlock.WithAutoRenew(), redlock.WithTTL(3*time.Second))
		sleep(1100 * time.Millisecond)
		r.dropConnections()
		sleep(20 * time.Second)
		require.NoError(t, l.Err())
	})
}

// A client without a read timeout recovers from repeated silent losses.
func TestClient_NoReadTimeout(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		c := useClient(r, redis.Options{ReadTimeout: -1})
		for i := range 5 {
			if err := r.Do(t.Context(), "b", noWork); err != nil {
				t.Errorf("a minute after drop %d: %v; the client's ping: %v", i, err, c.Ping(t.Context()).Err())
				break
			}
			r.dropConnections()
			_ = r.Do(t.Context(), "a", noWork)
			sleep(time.Minute)
		}
		r.nodes[0].KillClients()
	})
}

// A release that waits for a pooled connection beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForPool(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		c := useClient(r, redis.Options{PoolSize: 1, PipelinePoolSize: -1})
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(5*time.Second))
		sleep(4 * time.Second)
		conn := c.Conn()
		conn.Ping(t.Context())
		time.AfterFunc(1500*time.Millisecond, func() { conn.Close() })
		go func() { t.Log(l.Unlock(t.Context())) }()
		sleep(1100 * time.Millisecond)
		requireNextUserSafe(r, time.Second)
	})
}

// A release that waits for credentials beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForLogin(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		var slow atomic.Bool
		useClient(r, redis.Options{ConnMaxIdleTime: time.Second, CredentialsProvider: func() (string, string) {
			if slow.Swap(false) {
				sleep(1500 * time.Millisecond)
			}
			return "", ""
		}})
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(5*time.Second))
		sleep(4 * time.Second)
		slow.Store(true)
		go func() { t.Log(l.Unlock(t.Context())) }()
		sleep(1100 * time.Millisecond)
		requireNextUserSafe(r, time.Second)
	})
}

// A release that waits behind other calls beyond the TTL is dropped.
func TestWithToken_ReleaseWaitsForRoom(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		var ls []*redlock.Lock
		for i := range 2048 {
			ls = append(ls, r.mustLock(r.Manager, fmt.Sprint(i)))
		}
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(time.Second))
		sleep(900 * time.Millisecond)
		for _, n := range r.nodes {
			n.SetBuffer(16 << 20)
			n.SetDelay(0, 300*time.Millisecond)
		} // only replies are slow
		for _, x := range ls {
			go x.Unlock(t.Context())
		}
		synctest.Wait()
		go func() { t.Log(l.Unlock(t.Context())) }()
		synctest.Wait()
		r.setRoundTrip(0)
		sleep(150 * time.Millisecond)
		requireNextUserSafe(r, time.Second)
	})
}

// Close releases a key whose previous command is still in flight.
func TestWithToken_CloseBehindCommand(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a", redlock.WithToken("job"), redlock.WithTTL(2*time.Second))
		r.setRoundTrip(150 * time.Millisecond)
		go r.IsLocked(t.Context(), l.Resource())
		sleep(time.Millisecond)
		require.NoError(t, r.Close(context.Background()))
		r.requireKeys("a", 0)
	})
}

// A short wait acquires a free lock although the manager must connect first.
func TestWithWait_Cold(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(40 * time.Millisecond)
		require.NoError(t, r.Do(t.Context(), "a", noWork, redlock.WithWait(100*time.Millisecond)))
	})
}

// Unlock returns within 250ms of its context's deadline.
func TestUnlock_Deadline(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		l := r.mustLock(r.Manager, "a")
		r.nodes[0].Pause()
		s := time.Now()
		err := l.Unlock(withTimeout(t, 100*time.Millisecond))
		require.Between(t, "elapsed time", time.Since(s), 0, 350*time.Millisecond)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
	})
}

// A call succeeds if the address of a demoted master already leads to its successor.
func TestDefaults_DemotedMaster(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		r.connect()
		r.net.Redirect("10.0.0.1:6379", r.net.Start(t, "10.0.0.9:6379"))
		r.nodes[0].Demote()
		r.mustUnlock(r.mustLock(r.Manager, "a"))
		_ = r.Close(t.Context()) // it may report the demoted master
	})
}

// With a caller-chosen token, Do outlasts a stall that breaks the connection, at either end.
func TestWithToken_LongStall(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		stall := func(context.Context, *redlock.Lock) error {
			r.nodes[0].Pause()
			time.AfterFunc(3*time.Second, r.nodes[0].Resume)
			return nil
		}
		r.connect()
		require.NoError(t, stall(t.Context(), nil))
		require.NoError(t, r.Do(t.Context(), "a", stall, jobToken, redlock.WithWait(30*time.Second)))
	})
}

// The first call after a restart succeeds, however many broken connections the pool has.
func TestClient_ResetPool(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(_ *testing.T, r *rig) {
		fillPool(r, useClient(r, redis.Options{}), 10)
		r.connect()
		r.nodes[0].Start()
		advance(time.Second)
		r.mustUnlock(r.mustLock(r.Manager, "a"))
	})
}

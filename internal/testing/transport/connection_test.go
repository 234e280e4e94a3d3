package transport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A manager connects at its first use, once to each node, however many callers it has.
func TestConnection_OnePerNode(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		faketime.Advance(time.Minute)
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			require.Equal(t, "connections before the first use", len(node.Conns()), 0)
		})
		var calls sync.WaitGroup
		for i := range 200 {
			calls.Go(func() {
				lock, err := r.Lock(t.Context(), fmt.Sprint(i))
				if err == nil {
					err = lock.Unlock(t.Context())
				}
				if err != nil {
					t.Errorf("resource %d: error = %v, want nil", i, err)
				}
			})
		}
		calls.Wait()
		synctest.Wait()
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			require.Equal(t, "connections", len(node.Conns()), 1)
			require.Equal(t, "remaining keys", len(node.Keys()), 0)
		})
	})
}

// A connection that the server closes does not cost the next call a vote.
func TestConnection_ClosedByServer(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"idle for too long": func(node *fakeredis.Node) { node.SetIdleTimeout(time.Second) },
		"killed":            (*fakeredis.Node).KillClients,
	}, func(t *testing.T, r *rig.Rig, closes func(*fakeredis.Node)) {
		rig.Each(r.Nodes, closes)
		for _, idle := range []time.Duration{10 * time.Second, 1500 * time.Millisecond} {
			r.Connect()
			faketime.Advance(idle)
			rig.Each(r.Nodes, closes)
			synctest.Wait()
			lock := r.MustLock(r.Manager, "a")
			r.RequireKeys("a", 3)
			r.MustUnlock(lock)
		}
	})
}

// An idle connection that has gone silent is replaced before it is needed.
func TestConnection_Silent(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		silent := r.Nodes[0].Conns()[0]
		r.Nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action { return fakeredis.Action{Drop: c.Conn == silent} })
		faketime.Advance(15 * time.Second)
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 3)
	})
}

// A call outlasts the connections that a NAT has dropped, also if it times out before they are given up.
func TestConnection_Dropped(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(_ *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[0].DropConnections()
		r.MustLock(r.Manager, "a", redlock.WithTTL(time.Second))
	})
}

// A server that has never replied may be waiting for a TLS handshake. The errors say so, whichever timeout
// ends the call, but not once the server has replied.
func TestConnection_SilentFromTheStart(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		wantHint := func(want bool) {
			for _, ttl := range []time.Duration{time.Second, 4 * time.Second, time.Minute, time.Second} {
				_, err := r.TryLock(t.Context(), "job", redlock.WithTTL(ttl))
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.Equal(t, fmt.Sprintf("hint in %q", err), strings.Contains(err.Error(), "rediss://"), want)
			}
		}
		r.Nodes[0].Pause()
		wantHint(true)
		r.Nodes[0].Resume()
		faketime.Advance(5 * time.Second)
		require.NoError(t, r.Ping(t.Context()))
		r.Nodes[0].Pause()
		wantHint(false)
	})
}

// A node votes again within a second of its return.
func TestConnection_NodeReturns(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "paused": (*fakeredis.Node).Pause,
		"cut off":    func(node *fakeredis.Node) { node.Blackhole(true) },
		"maxclients": func(node *fakeredis.Node) { node.SetMaxClients(1); node.KillClients() },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				if name == "maxclients" {
					if c, err := r.Net.DialContext(t.Context(), "tcp", rig.NodeAddress(1)); err == nil {
						defer c.Close()
					}
				}
				fault(r.Nodes[1])
				faketime.Advance(17 * time.Second)
				r.Nodes[1].SetMaxClients(0)
				r.ClearFaults(1)
				faketime.Advance(time.Second)
				r.MustLock(r.Manager, "a")
				r.RequireKeys("a", 3)
			})
		})
	}
}

// A node that accepts no more bytes delays no call, and votes again when it recovers.
func TestConnection_FullBuffer(t *testing.T) {
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetBuffer(4 << 10)
		r.Connect()
		goroutines, start := runtime.NumGoroutine(), time.Now()
		r.Nodes[0].Blackhole(true)
		for i := range 500 {
			r.MustUnlock(r.MustLock(r.Manager, fmt.Sprint(i)))
		}
		if took, more := time.Since(start), runtime.NumGoroutine()-goroutines; took != 0 || more > 2 {
			t.Errorf("500 locks took %v and added %d goroutines, want no time and at most 2", took, more)
		}
		faketime.Advance(10 * time.Second)
		r.Nodes[0].Blackhole(false)
		faketime.Advance(time.Second)
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 3)
	})
}

// A reply that does not fit its command is not a grant, and ends the connection.
func TestConnection_UnexpectedReply(t *testing.T) {
	t.Parallel()
	for _, broken := range []string{
		":1\r\n", "+PONG\r\n", "+OK\r\n", "*0\r\n", "garbage\r\n", "$-1\r\n$-1\r\n", "+O", "\x00\x01",
	} {
		t.Run(fmt.Sprintf("%q", broken), func(t *testing.T) {
			rig.Bubble(t, 1, rig.ShortTimeout, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				first := r.Nodes[0].Conns()[0]
				once := true
				r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
					if c.Name == "SET" && once {
						once, a.Reply = false, broken
					}
					return a
				})
				_, err := r.TryLock(t.Context(), "a")
				if broken == "$-1\r\n$-1\r\n" { // the first of the two is a valid reply
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, redlock.ErrNoQuorum)
				}
				faketime.Advance(3 * time.Second)
				if ids := r.Nodes[0].Conns(); len(ids) != 1 || ids[0] == first {
					t.Errorf("connections = %v, want one other than %d", ids, first)
				}
			})
		})
	}
}

// Node.Dialer opens every connection of its node, and gets at most 2s for one.
func TestConnection_Dialer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		var dials atomic.Int32
		m := r.NewManager(redlock.Config{NodeTimeout: time.Minute, Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: func(
			ctx context.Context, network, address string,
		) (net.Conn, error) {
			if dials.Add(1) > 4 {
				<-ctx.Done()
			}
			return r.Net.DialContext(ctx, network, address)
		}}}})
		r.MustLock(r.Manager, "a")
		ctx := rig.WithTimeout(t, time.Second)
		_, _ = m.Lock(ctx, "a")                      // one for commands, its witness, and one for releases
		_, err := m.ForceUnlockAll(t.Context(), "a") // one for SCAN
		require.NoError(t, err)
		require.Equal(t, "dials", dials.Load(), 4)
		r.Nodes[0].KillClients()
		start := time.Now()
		require.ErrorIs(t, m.Ping(t.Context()), redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 2*time.Second)
	})
}

// The first call succeeds on a distant network, and a warm acquire takes one round trip.
func TestConnection_DistantNodes(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{8 * time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond} {
		for name, opt := range map[string]redlock.LockOption{"plain": redlock.WithCarry(nil), "token": rig.JobToken} {
			t.Run(fmt.Sprint(roundTrip, name), func(t *testing.T) {
				rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
					r.SetRoundTrip(roundTrip)
					ttl := redlock.WithTTL(500 * time.Millisecond)
					r.MustUnlock(r.MustLock(r.Manager, "a", ttl, opt))
					faketime.Advance(4 * roundTrip) // a node that connected late may still have to release
					start := time.Now()
					r.MustLock(r.Manager, "a", ttl, opt)
					require.Equal(t, "elapsed time", time.Since(start), roundTrip)
				})
			})
		}
	}
}

// The handshake takes one round trip, whatever the settings. Behind a Dialer, the first connection takes
// one more, because the check for a load balancer cannot dial concurrently.
func TestConnection_Handshake(t *testing.T) {
	t.Parallel()
	const roundTrip = 100 * time.Millisecond
	nodes := []redlock.Node{{Host: "10.0.0.1", Password: "secret", DB: 2, ClientName: "billing"}}
	rig.Bubble(t, 1, redlock.Config{Nodes: nodes}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetPassword("secret")
		r.SetRoundTrip(roundTrip)
		start := time.Now()
		r.MustLock(r.Manager, "a")
		require.Equal(t, "time of the first lock", time.Since(start), 4*roundTrip)

		r.Nodes[0].KillClients()
		faketime.Advance(roundTrip / 2) // until the manager learns of it
		start = time.Now()
		r.MustLock(r.Manager, "b")
		require.Equal(t, "time to dial, shake hands and lock", time.Since(start), 3*roundTrip)
	})
}

// First use gets the credentials once, and never calls the Dialer concurrently.
func TestConnection_FirstUse(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		var logins, dialing atomic.Int32
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{
			Host: rig.NodeHost(0),
			Credentials: func(context.Context) (string, string, error) {
				logins.Add(1)
				return "", "", nil
			},
			Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
				defer dialing.Add(-1)
				if dialing.Add(1) > 1 {
					t.Error("the Dialer was called concurrently")
				}
				return r.Net.DialContext(ctx, network, address)
			},
		}}})
		r.MustUnlock(r.MustLock(m, "a"))
		require.Equal(t, "calls of Credentials", logins.Load(), 1)
	})
}

// A Dialer that has only one connection is enough, however it answers further calls.
func TestConnection_OnlyOne(t *testing.T) {
	t.Parallel()
	type answer func(ctx context.Context, only net.Conn) (net.Conn, error)
	fails := func(context.Context, net.Conn) (net.Conn, error) { return nil, errors.New("no more connections") }
	blocks := func(ctx context.Context, _ net.Conn) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	repeats := func(_ context.Context, only net.Conn) (net.Conn, error) { return only, nil }
	type row struct {
		again    answer
		onClient bool
	}
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]row{
		"fails": {again: fails}, "blocks": {again: blocks}, "repeats": {again: repeats},
		"client fails": {fails, true}, "client blocks": {blocks, true},
	}, func(t *testing.T, r *rig.Rig, c row) {
		r.SetRoundTrip(rig.RTT)
		only, err := r.Net.DialContext(t.Context(), "tcp", rig.NodeAddress(0))
		require.NoError(t, err)
		var used atomic.Bool
		node := redlock.Node{Host: rig.NodeHost(0), Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
			if used.Swap(true) {
				return c.again(ctx, only)
			}
			return only, nil
		}}
		if c.onClient {
			node = redlock.Client(r.NewClient(redis.Options{Dialer: node.Dialer}))
		}
		lock := r.MustLock(r.NewManager(redlock.Config{Nodes: []redlock.Node{node}}), "a", redlock.WithAutoRenew())
		faketime.Advance(2 * lock.TTL())
		r.MustUnlock(lock)
		r.RequireKeys("a", 0)
	})
}

// Every call succeeds if the servers are healthy, whatever has happened to the connections.
func TestConnection_Replaced(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*rig.Rig){
		"dropped": func(r *rig.Rig) { rig.Each(r.Nodes, (*fakeredis.Node).DropConnections) },
		"stalled": func(r *rig.Rig) {
			rig.Each(r.Nodes, (*fakeredis.Node).Pause)
			time.AfterFunc(300*time.Millisecond, func() { rig.Each(r.Nodes, (*fakeredis.Node).Resume) })
		},
		"just back": func(r *rig.Rig) {
			rig.Each(r.Nodes, (*fakeredis.Node).Kill)
			faketime.Advance(200 * time.Millisecond)
			rig.Each(r.Nodes, (*fakeredis.Node).Start)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.ForEachCase(t, 3, redlock.Config{}, rig.AllCalls, func(t *testing.T, r *rig.Rig, call rig.Call) {
				lock := r.MustLock(r.Manager, "a")
				fault(r)
				require.NoError(t, call(r, lock))
			})
		})
	}
}

// A silent Pub/Sub connection is replaced.
func TestConnection_DeadSubscription(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{TTL: time.Hour}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.NewManager(redlock.Config{TTL: time.Hour}), "a")
		won := r.LockAsync(r.Manager, "a", redlock.WithBackoff(func(int) time.Duration { return time.Hour }))
		faketime.Advance(time.Second)
		subscription := slices.Max(r.Nodes[0].Conns())
		r.Nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			return fakeredis.Action{DropReply: c.Conn == subscription}
		})
		faketime.Advance(5 * time.Second)
		r.MustUnlock(lock)
		require.Equal(t, "waiters with the lock", len(won), 1)
	})
}

// A burst of callers waits for room, while renewals and releases go on.
func TestConnection_Burst(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		renewed := r.MustLock(r.Manager, "renewed", redlock.WithTTL(300*time.Millisecond), redlock.WithAutoRenew())
		released := r.MustLock(r.Manager, "released")
		r.Nodes[0].SetBuffer(16 << 20)
		r.SetRoundTrip(80 * time.Millisecond)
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
		r.RequireKeys("released", 0)
		callers.Wait()
		require.NoError(t, renewed.Err())
	})
}

// Every dial gets the whole ConnectTimeout, so a server that is slow to accept returns after an outage.
func TestConnection_SlowRedial(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		slowly := func(ctx context.Context, network, address string) (net.Conn, error) {
			select {
			case <-time.After(900 * time.Millisecond):
				return r.Net.DialContext(ctx, network, address)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: slowly}}})
		lock := r.MustLock(m, "a", redlock.WithAutoRenew())
		r.Nodes[0].Kill()
		faketime.Advance(1500 * time.Millisecond)
		r.Nodes[0].Start()
		faketime.Advance(20 * time.Second)
		require.NoError(t, lock.Err())
	})
}

// The user "default" logs in with its password alone, which is all that Kvrocks accepts in AUTH.
func TestConnection_DefaultUser(t *testing.T) {
	t.Parallel()
	nodes := []redlock.Node{{Host: "10.0.0.1", Username: "default", Password: "secret"}}
	rig.Bubble(t, 1, redlock.Config{Nodes: nodes}, func(_ *testing.T, r *rig.Rig) {
		r.Nodes[0].SetPassword("secret")
		r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "AUTH" && len(c.Args) > 1 {
				a.Reply = "-ERR wrong number of arguments\r\n"
			}
			return a
		})
		r.MustLock(r.Manager, "a")
	})
}

// A server that accepts connections and refuses every command is not dialed in a tight loop.
func TestConnection_RefusedCommands(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[0].FailWith("evalsha", "MOVED 1 10.0.0.1:6379")
		_ = lock.Unlock(t.Context())
		before := rig.CountCommands(r.Nodes[0], "PING")
		faketime.Advance(5 * time.Second)
		require.Between(t, "handshakes in 5s", rig.CountCommands(r.Nodes[0], "PING")-before, 1, 55)
	})
}

// A server in protected mode sends one error and disconnects. Every kind of node names that as a possible cause,
// although go-redis drops the error.
func TestConnection_ProtectedMode(t *testing.T) {
	t.Parallel()
	const denied = "-DENIED Redis is running in protected mode\r\n"
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		always(fakeredis.Action{Reply: denied, CutReply: true, CutAt: len(denied)})(r.Nodes[0])
		for _, node := range []redlock.Node{
			{Host: rig.NodeHost(0)}, {Cluster: []string{rig.NodeAddress(0)}}, redlock.Client(r.NewClient(redis.Options{})),
		} {
			m := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}})
			require.ErrorContains(t, m.Ping(t.Context()), "protected mode")
		}
	})
}

// A server or a Sentinel that has worked is not taken for twemproxy when its connections break in their handshakes,
// as in a rolling restart behind a load balancer. That is an outage, and no mistake in the configuration.
func TestConnection_HandshakeCut(t *testing.T) {
	t.Parallel()
	cutHello := rig.When("HELLO", fakeredis.Action{Cut: true})
	requireOutage := func(t *testing.T, r *rig.Rig) {
		t.Helper()
		r.Nodes[0].KillClients()
		faketime.Advance(time.Second)
		err := r.Ping(t.Context())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "a ConfigError in "+err.Error(), errors.As(err, new(*redlock.ConfigError)), false)
	}
	t.Run("server", func(t *testing.T) {
		rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			require.NoError(t, r.Ping(t.Context()))
			r.Nodes[0].OnCommand(cutHello)
			requireOutage(t, r)
		})
	})
	t.Run("Sentinel", func(t *testing.T) {
		rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
			rig.ShareSentinelAddress(r, redlock.Config{})
			require.NoError(t, r.Ping(t.Context()))
			for _, sentinel := range fakes {
				sentinel.OnCommand(cutHello)
				sentinel.KillClients()
			}
			requireOutage(t, r)
		})
	})
}

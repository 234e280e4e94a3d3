package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func TestConnectionsAreMadeAtTheFirstUseAndAreOneANodeHoweverManyCallersThereAre(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		advance(time.Minute)
		each(r.nodes, func(node *fakeredis.Node) {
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
		each(r.nodes, func(node *fakeredis.Node) {
			require.Equal(t, "connections", len(node.Conns()), 1)
		})
	})
}

func TestAConnectionThatItsServerClosesCostsNoVoteAfterwards(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"idle for too long": func(node *fakeredis.Node) { node.SetIdleTimeout(time.Second) },
		"killed":            (*fakeredis.Node).KillClients,
	}, func(t *testing.T, r *rig, closes func(*fakeredis.Node)) {
		each(r.nodes, closes)
		for _, idle := range []time.Duration{10 * time.Second, 1500 * time.Millisecond} {
			r.connect()
			advance(idle)
			each(r.nodes, closes)
			synctest.Wait()
			lock := r.mustLock(r.Manager, "a")
			r.requireKeys("a", 3)
			r.mustUnlock(lock)
		}
	})
}

func TestAConnectionThatHasGoneSilentIsReplacedBeforeItIsNeeded(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		silent := r.nodes[0].Conns()[0]
		r.nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action { return fakeredis.Action{Drop: c.Conn == silent} })
		advance(15 * time.Second)
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 3)
	})
}

func TestANodeVotesAgainWithinASecondOfComingBack(t *testing.T) {
	for name, fault := range map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "paused": (*fakeredis.Node).Pause,
		"cut off":        func(node *fakeredis.Node) { node.Blackhole(true) },
		"it had no room": func(node *fakeredis.Node) { node.SetMaxClients(1); node.KillClients() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
				r.connect()
				if name == "it had no room" {
					if c, err := r.net.DialContext(t.Context(), "tcp", nodeAddress(1)); err == nil {
						defer c.Close()
					}
				}
				fault(r.nodes[1])
				advance(17 * time.Second)
				r.nodes[1].SetMaxClients(0)
				r.clearFaults(1)
				advance(time.Second)
				r.mustLock(r.Manager, "a")
				r.requireKeys("a", 3)
			})
		})
	}
}

func TestANodeThatTakesNoMoreBytesHoldsUpNobodyAndVotesAgain(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].SetBuffer(4 << 10)
		r.connect()
		goroutines, start := runtime.NumGoroutine(), time.Now()
		r.nodes[0].Blackhole(true)
		for i := range 500 {
			r.mustUnlock(r.mustLock(r.Manager, fmt.Sprint(i)))
		}
		if took, more := time.Since(start), runtime.NumGoroutine()-goroutines; took != 0 || more > 2 {
			t.Errorf("500 locks took %v and added %d goroutines, want no time and at most 2", took, more)
		}
		advance(10 * time.Second)
		r.nodes[0].Blackhole(false)
		advance(time.Second)
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 3)
	})
}

func TestAReplyThatIsOutOfStepEndsTheConnectionAndIsNoGrant(t *testing.T) {
	for _, broken := range []string{
		":1\r\n", "+PONG\r\n", "+OK\r\n", "*0\r\n", "garbage\r\n", "$-1\r\n$-1\r\n", "+O", "\x00\x01",
	} {
		t.Run(fmt.Sprintf("%q", broken), func(t *testing.T) {
			bubble(t, 1, shortTimeout, func(t *testing.T, r *rig) {
				r.connect()
				first := r.nodes[0].Conns()[0]
				once := true
				r.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
					if c.Name == "SET" && once {
						once, a.Reply = false, broken
					}
					return a
				})
				_, err := r.TryLock(t.Context(), "a")
				if broken == "$-1\r\n$-1\r\n" { // the first of the two is a good answer
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, redlock.ErrNoQuorum)
				}
				advance(3 * time.Second)
				if ids := r.nodes[0].Conns(); len(ids) != 1 || ids[0] == first {
					t.Errorf("connections = %v, want one other than %d", ids, first)
				}
			})
		})
	}
}

func TestEachKindOfAnErrorIsAVoteOfItsOwn(t *testing.T) {
	for line, is := range map[string]error{
		"OOM command not allowed when used memory > 'maxmemory'.": redlock.ErrNoQuorum, // rejected: it would have granted
		"LOADING Redis is loading the dataset in memory":          redlock.ErrNoQuorum,
		"NOPERM this user has no permissions":                     new(redlock.ConfigError),
		"MOVED 1 127.0.0.1:1":                                     new(redlock.ConfigError),
	} {
		bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
			r.nodes[0].Set("a", "another's", 0)
			r.nodes[1].FailWith("set", line)
			_, err := r.TryLock(t.Context(), "a")
			_, misconfigured := errors.AsType[*redlock.ConfigError](err)
			if !errors.Is(err, redlock.ErrNoQuorum) || misconfigured != (is != redlock.ErrNoQuorum) {
				t.Errorf("%s: TryLock = %v, want ErrNoQuorum with a %T", line, err, is)
			}
		})
	}
}

func TestServersThatMustNotVoteAreRefusedAtConnection(t *testing.T) {
	for name, row := range map[string]struct {
		set  func(r *rig)
		says string
	}{
		"a replica":        {func(r *rig) { r.nodes[1].SetRole("slave") }, "replica"},
		"one server twice": {func(r *rig) { r.nodes[1].SetRunID(r.nodes[0].RunID()) }, "one server"},
		"a wrong password": {func(r *rig) { r.nodes[1].SetPassword("hunter2") }, "password"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
				row.set(r)
				err := r.Ping(t.Context())
				config, ok := errors.AsType[*redlock.ConfigError](err)
				if !ok || !strings.HasPrefix(config.Field, "nodes[") || !strings.Contains(config.Msg, row.says) {
					t.Errorf("Ping = %v, want a ConfigError for a node that contains %q", err, row.says)
				}
				r.mustLock(r.Manager, "a") // the other two are a majority
				r.requireKeys("a", 2)
				r.nodes[2].Kill()
				_, err = r.TryLock(t.Context(), "b")
				if !errors.Is(err, redlock.ErrNoQuorum) || strings.Contains(err.Error(), "hunter") {
					t.Errorf("TryLock = %v, want ErrNoQuorum without the password", err)
				}
			})
		})
	}
}

func TestOfTwoNodesThatAreOneServerTheOtherMayVoteWhenTheFirstHasGone(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[1].SetRunID(r.nodes[0].RunID())
		r.nodes[1].KillClients()
		advance(time.Second)
		require.ErrorContains(t, r.Ping(t.Context()), nodeAddress(0), nodeAddress(1))
		r.nodes[0].Kill()
		advance(2 * time.Second)
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 2)
	})
}

func TestAServerThatDoesNotTellItsRunIDVotesAndIsWarnedAboutOnce(t *testing.T) {
	var log strings.Builder
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].Deny("info")
		for range 3 {
			r.connect()
			r.nodes[0].KillClients()
			advance(3 * time.Second)
		}
		if got := strings.Count(log.String(), "run_id"); got != 1 {
			t.Errorf("got %d warnings, want 1:\n%s", got, &log)
		}
	}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
}

func TestAGrantAnExtendAndAResumeCountWhenAllReplicasHaveConfirmedThem(t *testing.T) {
	bubble(t, 1, redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 2}}}, func(t *testing.T, r *rig) {
		node, again := r.nodes[0], r.newManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 2}}})
		node.SetReplicas(2, 0)
		lock := r.mustLock(r.Manager, "a")
		require.NoError(t, lock.Extend(t.Context(), 0))
		node.SetReplicas(1, 0)
		_, resumed := again.Resume(t.Context(), "a", lock.Token())
		_, tried := r.TryLock(t.Context(), "b")
		for _, err := range []error{lock.Extend(t.Context(), 0), resumed, tried} {
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
		}
		advance(time.Second)
		r.requireKeys("b", 0)
		node.SetReplicas(2, 0)
		_, err := again.Resume(t.Context(), "a", lock.Token())
		require.NoError(t, err)
		for _, c := range node.Commands() {
			if c.Name == "WAIT" && c.Args[1] == "0" {
				t.Error("a timeout of 0 blocks the connection for ever")
			}
		}
	})
}

func TestANodesDialerOpensAllOfItsConnectionsWithinTwoSeconds(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		var dialled atomic.Int32
		m := r.newManager(redlock.Config{NodeTimeout: time.Minute, Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: func(
			ctx context.Context, network, address string,
		) (net.Conn, error) {
			if dialled.Add(1) > 4 {
				<-ctx.Done()
			}
			return r.net.DialContext(ctx, network, address)
		}}}})
		r.mustLock(r.Manager, "a")
		ctx := withTimeout(t, time.Second)
		_, _ = m.Lock(ctx, "a")                      // one for commands, its witness, and one for releases
		_, err := m.ForceUnlockAll(t.Context(), "a") // one for SCAN
		require.NoError(t, err)
		require.Equal(t, "dials", dialled.Load(), 4)
		r.nodes[0].KillClients()
		start := time.Now()
		require.ErrorIs(t, m.Ping(t.Context()), redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 2*time.Second)
	})
}

func TestAUsersClientWhoseServerIsAwayVotesAgainAndLeavesNoKey(t *testing.T) {
	onClients(t, 3, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[0].Kill()
		r.nodes[1].Pause()
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
		advance(10 * time.Second)
		r.clearFaults(0)
		r.clearFaults(1)
		advance(cleanupTime)
		r.requireKeys("a", 0)
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 3)
	})
}

func TestAUsersClientWhoseDialerHangsHasNoVoteAndHoldsNobodyUp(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		var hangs atomic.Bool
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if hangs.Load() { // it ignores ctx
				sleep(5 * time.Second)
			}
			return r.net.DialContext(ctx, network, address)
		}
		m := r.newManager(onClient(r.newClient(redis.Options{Dialer: dial})))
		require.NoError(r.t, m.Ping(t.Context()))
		hangs.Store(true)
		r.nodes[0].Kill()
		for range 3 {
			start := time.Now()
			_, err := m.TryLock(t.Context(), "a")
			require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
		}
		hangs.Store(false)
	})
}

func TestAServerThatHasBecomeAReplicaDoesNotVoteThroughAUsersClient(t *testing.T) {
	onClients(t, 3, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[0].Kill()
		r.nodes[0].SetRole("slave")
		r.nodes[0].Start()
		r.nodes[1].Kill()
		advance(20 * time.Second)
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		r.nodes[0].SetRole("master")
	})
}

func TestTwoUsersClientsThatHaveComeToLeadToOneServerAreNotTwoVotes(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		var moved atomic.Bool // the name of the first server leads to the second one now
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == nodeAddress(0) && moved.Load() {
				address = nodeAddress(1)
			}
			return r.net.DialContext(ctx, network, address)
		}
		var nodes []redlock.Node
		for i := range r.nodes {
			nodes = append(nodes, redlock.Client(r.newClient(redis.Options{Addr: nodeAddress(i), Dialer: dial})))
		}
		mine := r.newManager(redlock.Config{Nodes: nodes})
		require.NoError(t, mine.Ping(t.Context()))
		r.nodes[1].FailWith("set", "OOM command not allowed when used memory > 'maxmemory'.")
		r.mustLock(r.Manager, "a") // on the first and the third
		r.nodes[1].FailWith("set", "")
		moved.Store(true)
		r.nodes[0].KillClients() // of the user's client, too
		if second, err := mine.TryLock(t.Context(), "a"); err == nil {
			t.Errorf("TryLock = %v with one server of three, want an error", second)
		}
	})
}

func TestAUsersClientWithoutATimeoutLosesOneConnectionAtMostToASilentServer(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		client := r.newClient(redis.Options{ReadTimeout: -1})
		m := r.newManager(onClient(client))
		require.NoError(t, m.Ping(t.Context()))
		r.nodes[0].Pause()
		_, _ = m.TryLock(t.Context(), "a")
		advance(time.Minute)
		require.Between(t, "connections of the pool", client.PoolStats().TotalConns, 0, 1)
	})
}

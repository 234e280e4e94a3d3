package redlock_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// An operator watches a manager's log and the hooks of its nodes.
type operator struct {
	hookRecorder
	log strings.Builder
}

// watchOnBothTransports runs f with a connected manager on three nodes, by address and through clients.
func watchOnBothTransports(t *testing.T, replicas int, f func(t *testing.T, r *rig.Rig, o *operator)) {
	t.Helper()
	t.Parallel()
	clients := map[string]bool{"address": false, "client": true}
	rig.ForEachCase(t, 3, redlock.Config{}, clients, func(t *testing.T, r *rig.Rig, client bool) {
		var cfg redlock.Config
		for i, n := range r.Nodes {
			n.SetReplicas(replicas, 0)
			node := redlock.Node{Host: rig.NodeHost(i)}
			if client {
				node = redlock.Client(r.NewClient(redis.Options{Addr: rig.NodeAddress(i)}))
			}
			node.Replicas = replicas
			cfg.Nodes = append(cfg.Nodes, node)
		}
		var o operator
		all := o.hooks()
		hooks := redlock.Hooks{NodeUp: all.NodeUp, NodeDown: all.NodeDown, NodeRejected: all.NodeRejected}
		logger := slog.New(slog.NewTextHandler(&o.log, nil))
		r.Manager = r.NewManager(cfg, redlock.WithHooks(hooks), redlock.WithLogger(logger))
		r.Connect()
		require.Equal(t, "nodes that are up", len(o.drain()), 3)
		f(t, r, &o)
	})
}

// A node that rejects commands is reported at once, with its cause, and stays up.
func TestNodeRejected_Causes(t *testing.T) {
	t.Parallel()
	for _, reply := range []string{
		"OOM command not allowed when used memory > 'maxmemory'.",
		"MISCONF Errors writing to the AOF file: No space left on device",
		"NOREPLICAS Not enough good replicas to write.",
		"NOPERM User default has no permissions to run the 'set' command",
		"UNHEARD of error",
	} {
		code, _, _ := strings.Cut(reply, " ")
		t.Run(code, func(t *testing.T) {
			watchOnBothTransports(t, 0, func(t *testing.T, r *rig.Rig, o *operator) {
				r.Nodes[1].FailWith("set", reply)
				r.MustUnlock(r.MustLock(r.Manager, "a"))
				o.requireRejection(t, rig.NodeAddress(1), reply)
			})
		})
	}
	t.Run("replicas", func(t *testing.T) {
		watchOnBothTransports(t, 1, func(t *testing.T, r *rig.Rig, o *operator) {
			r.Nodes[1].SetReplicas(0, 0)
			r.MustUnlock(r.MustLock(r.Manager, "a"))
			faketime.Advance(2 * time.Second)
			o.requireRejection(t, rig.NodeAddress(1), "the replicas did not acknowledge")
		})
	})
}

// requireRejection requires that the only news is one rejection, in the hook and in the log.
func (o *operator) requireRejection(t *testing.T, node, cause string) {
	t.Helper()
	o.requireEvents(t, "rejected "+node)
	require.ErrorContains(t, o.nodes["rejected"].Err, cause)
	log := o.log.String()
	warning := `level=WARN msg="redlock: node rejects commands" node=` + node
	if strings.Count(log, "\n") != 1 || !strings.Contains(log, warning) || !strings.Contains(log, cause) {
		t.Fatalf("log = %q, want one line with %q and %q", log, warning, cause)
	}
}

// A missing permission is reported as it is in the error of a call.
func TestNodeRejected_ConfigError(t *testing.T) {
	watchOnBothTransports(t, 0, func(t *testing.T, r *rig.Rig, o *operator) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[2].Deny("del")
		r.MustUnlock(lock)
		o.requireRejection(t, rig.NodeAddress(2), "lack of an ACL permission")
		denied := require.ErrorAs[*redlock.ConfigError](t, o.nodes["rejected"].Err)
		require.Equal(t, "Field", denied.Field, "nodes[2].username")
	})
}

// Each node is reported at most once a minute, and only while it rejects commands.
func TestNodeRejected_Rate(t *testing.T) {
	watchOnBothTransports(t, 0, func(t *testing.T, r *rig.Rig, o *operator) {
		lockFor := func(seconds int) {
			for range seconds {
				r.MustUnlock(r.MustLock(r.Manager, "a"))
				faketime.Advance(time.Second)
			}
		}
		r.Nodes[0].FailWith("set", "OOM")
		lockFor(60)
		o.requireEvents(t, "rejected "+rig.NodeAddress(0))
		lockFor(1)
		o.requireEvents(t, "rejected "+rig.NodeAddress(0))

		r.Nodes[0].FailWith("set", "")
		r.Nodes[1].FailWith("set", "OOM")
		lockFor(1)
		o.requireEvents(t, "rejected "+rig.NodeAddress(1))

		r.Nodes[1].FailWith("set", "")
		lockFor(200)
		o.requireEvents(t)
		require.Equal(t, "lines in the log", strings.Count(o.log.String(), "\n"), 3)
	})
}

// A connection that ends while WAIT is in flight is not a rejection.
func TestNodeRejected_InterruptedWait(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(*rig.Rig){
		"crash":   func(r *rig.Rig) { r.Nodes[1].Kill() },
		"silence": func(r *rig.Rig) { r.Nodes[1].DropConnections() },
		"Close":   func(r *rig.Rig) { _ = r.Close(rig.WithTimeout(r.T, time.Millisecond)) },
	} {
		t.Run(name, func(t *testing.T) {
			watchOnBothTransports(t, 1, func(t *testing.T, r *rig.Rig, o *operator) {
				r.Nodes[1].OnCommand(rig.When("WAIT", fakeredis.Action{Drop: true}))
				r.MustLock(r.Manager, "a")
				r.Nodes[1].OnCommand(nil)
				r.RequireKeys("a", 3)
				interrupt(r)
				o.requireNoRejection(t)
			})
		})
	}
}

func (o *operator) requireNoRejection(t *testing.T) {
	t.Helper()
	faketime.Advance(rig.CleanupTime)
	if news := fmt.Sprint(o.drain(), o.log.String()); strings.Contains(news, "reject") {
		t.Fatalf("events and log = %s, want no rejection", news)
	}
}

// Routine events are not rejections. The table covers migrations and failovers.
func TestNodeRejected_Routine(t *testing.T) {
	t.Parallel()
	for name, routine := range map[string]func(t *testing.T, r *rig.Rig){
		"contention": func(t *testing.T, r *rig.Rig) {
			r.SetRoundTrip(rig.RTT)
			var callers sync.WaitGroup
			for _, m := range []*redlock.Manager{r.Manager, r.Manager, r.NewManager(redlock.Config{})} {
				callers.Go(func() {
					for range 20 {
						if err := m.Do(t.Context(), "a", rig.NoWork); err != nil {
							t.Errorf("Do = %v, want nil", err)
						}
					}
				})
			}
			callers.Wait()
		},
		"canceled call": func(t *testing.T, r *rig.Rig) {
			r.SetRoundTrip(rig.RTT)
			_, err := r.TryLock(rig.WithTimeout(t, rig.RTT/2), "a")
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"flushed scripts": func(t *testing.T, r *rig.Rig) {
			rig.Each(r.Nodes, (*fakeredis.Node).ScriptFlush)
			lock := r.MustLock(r.Manager, "a", redlock.WithFence())
			r.MustExtend(lock, time.Minute)
			r.MustUnlock(lock)
		},
		"flushed scripts and canceled call": func(t *testing.T, r *rig.Rig) { // its acquire is not sent again
			r.SetRoundTrip(rig.RTT)
			rig.Each(r.Nodes, (*fakeredis.Node).ScriptFlush)
			_, err := r.TryLock(rig.WithTimeout(t, rig.RTT/2), "a", redlock.WithFence())
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"other data": func(t *testing.T, r *rig.Rig) {
			rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("HSET", "a", "field", "value") })
			for _, opts := range [][]redlock.LockOption{nil, {redlock.WithFence()}, {redlock.WithShared()}} {
				_, err := r.TryLock(t.Context(), "a", opts...)
				require.ErrorContains(t, err, "WRONGTYPE")
			}
		},
		"refused queue": func(t *testing.T, r *rig.Rig) {
			rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Deny("zadd") })
			r.SetKeys(time.Second, time.Second, time.Second)
			require.NoError(t, r.Do(t.Context(), "a", rig.NoWork))
		},
		"restart": func(t *testing.T, r *rig.Rig) {
			r.Nodes[0].Kill()
			require.NoError(t, r.Do(t.Context(), "a", rig.NoWork))
			r.Nodes[0].Start()
			r.Nodes[0].FailWith("*", "LOADING Redis is loading the dataset in memory")
			faketime.Advance(2 * time.Second)
			require.NoError(t, r.Do(t.Context(), "a", rig.NoWork))
		},
	} {
		t.Run(name, func(t *testing.T) {
			watchOnBothTransports(t, 0, func(t *testing.T, r *rig.Rig, o *operator) {
				routine(t, r)
				o.requireNoRejection(t)
			})
		})
	}
}

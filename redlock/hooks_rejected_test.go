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
	"github.com/redlock-go/redlock/redlock"
)

// An operator watches a manager's log and the hooks of its nodes.
type operator struct {
	hookRecorder
	log strings.Builder
}

// watchOnBothTransports runs f with a connected manager on three nodes, by address and through clients.
func watchOnBothTransports(t *testing.T, replicas int, f func(t *testing.T, r *rig, o *operator)) {
	t.Helper()
	t.Parallel()
	clients := map[string]bool{"address": false, "client": true}
	forEachCase(t, 3, redlock.Config{}, clients, func(t *testing.T, r *rig, client bool) {
		var cfg redlock.Config
		for i, n := range r.nodes {
			n.SetReplicas(replicas, 0)
			node := redlock.Node{Host: nodeHost(i)}
			if client {
				node = redlock.Client(r.newClient(redis.Options{Addr: nodeAddress(i)}))
			}
			node.Replicas = replicas
			cfg.Nodes = append(cfg.Nodes, node)
		}
		var o operator
		all := o.hooks()
		hooks := redlock.Hooks{NodeUp: all.NodeUp, NodeDown: all.NodeDown, NodeRejected: all.NodeRejected}
		logger := slog.New(slog.NewTextHandler(&o.log, nil))
		r.Manager = r.newManager(cfg, redlock.WithHooks(hooks), redlock.WithLogger(logger))
		r.connect()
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
			watchOnBothTransports(t, 0, func(t *testing.T, r *rig, o *operator) {
				r.nodes[1].FailWith("set", reply)
				r.mustUnlock(r.mustLock(r.Manager, "a"))
				o.requireRejection(t, nodeAddress(1), reply)
			})
		})
	}
	t.Run("replicas", func(t *testing.T) {
		watchOnBothTransports(t, 1, func(t *testing.T, r *rig, o *operator) {
			r.nodes[1].SetReplicas(0, 0)
			r.mustUnlock(r.mustLock(r.Manager, "a"))
			faketime.Advance(2 * time.Second)
			o.requireRejection(t, nodeAddress(1), "the replicas did not acknowledge")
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
	watchOnBothTransports(t, 0, func(t *testing.T, r *rig, o *operator) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[2].Deny("del")
		r.mustUnlock(lock)
		o.requireRejection(t, nodeAddress(2), "lack of an ACL permission")
		denied := require.ErrorAs[*redlock.ConfigError](t, o.nodes["rejected"].Err)
		require.Equal(t, "Field", denied.Field, "nodes[2].username")
	})
}

// Each node is reported at most once a minute, and only while it rejects commands.
func TestNodeRejected_Rate(t *testing.T) {
	watchOnBothTransports(t, 0, func(t *testing.T, r *rig, o *operator) {
		lockFor := func(seconds int) {
			for range seconds {
				r.mustUnlock(r.mustLock(r.Manager, "a"))
				faketime.Advance(time.Second)
			}
		}
		r.nodes[0].FailWith("set", "OOM")
		lockFor(60)
		o.requireEvents(t, "rejected "+nodeAddress(0))
		lockFor(1)
		o.requireEvents(t, "rejected "+nodeAddress(0))

		r.nodes[0].FailWith("set", "")
		r.nodes[1].FailWith("set", "OOM")
		lockFor(1)
		o.requireEvents(t, "rejected "+nodeAddress(1))

		r.nodes[1].FailWith("set", "")
		lockFor(200)
		o.requireEvents(t)
		require.Equal(t, "lines in the log", strings.Count(o.log.String(), "\n"), 3)
	})
}

// A connection that ends while WAIT is in flight is not a rejection.
func TestNodeRejected_InterruptedWait(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(*rig){
		"crash":   func(r *rig) { r.nodes[1].Kill() },
		"silence": func(r *rig) { r.nodes[1].DropConnections() },
		"Close":   func(r *rig) { _ = r.Close(withTimeout(r.t, time.Millisecond)) },
	} {
		t.Run(name, func(t *testing.T) {
			watchOnBothTransports(t, 1, func(t *testing.T, r *rig, o *operator) {
				r.nodes[1].OnCommand(when("WAIT", fakeredis.Action{Drop: true}))
				r.mustLock(r.Manager, "a")
				r.nodes[1].OnCommand(nil)
				r.requireKeys("a", 3)
				interrupt(r)
				o.requireNoRejection(t)
			})
		})
	}
}

func (o *operator) requireNoRejection(t *testing.T) {
	t.Helper()
	faketime.Advance(cleanupTime)
	if news := fmt.Sprint(o.drain(), o.log.String()); strings.Contains(news, "reject") {
		t.Fatalf("events and log = %s, want no rejection", news)
	}
}

// Routine events are not rejections. The table covers migrations and failovers.
func TestNodeRejected_Routine(t *testing.T) {
	t.Parallel()
	for name, routine := range map[string]func(t *testing.T, r *rig){
		"contention": func(t *testing.T, r *rig) {
			r.setRoundTrip(rtt)
			var callers sync.WaitGroup
			for _, m := range []*redlock.Manager{r.Manager, r.Manager, r.newManager(redlock.Config{})} {
				callers.Go(func() {
					for range 20 {
						if err := m.Do(t.Context(), "a", noWork); err != nil {
							t.Errorf("Do = %v, want nil", err)
						}
					}
				})
			}
			callers.Wait()
		},
		"canceled call": func(t *testing.T, r *rig) {
			r.setRoundTrip(rtt)
			_, err := r.TryLock(withTimeout(t, rtt/2), "a")
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"flushed scripts": func(t *testing.T, r *rig) {
			each(r.nodes, (*fakeredis.Node).ScriptFlush)
			lock := r.mustLock(r.Manager, "a", redlock.WithFence())
			r.mustExtend(lock, time.Minute)
			r.mustUnlock(lock)
		},
		"flushed scripts and canceled call": func(t *testing.T, r *rig) { // its acquire is not sent again
			r.setRoundTrip(rtt)
			each(r.nodes, (*fakeredis.Node).ScriptFlush)
			_, err := r.TryLock(withTimeout(t, rtt/2), "a", redlock.WithFence())
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"other data": func(t *testing.T, r *rig) {
			each(r.nodes, func(n *fakeredis.Node) { n.Do("HSET", "a", "field", "value") })
			for _, opts := range [][]redlock.LockOption{nil, {redlock.WithFence()}, {redlock.WithShared()}} {
				_, err := r.TryLock(t.Context(), "a", opts...)
				require.ErrorContains(t, err, "WRONGTYPE")
			}
		},
		"refused queue": func(t *testing.T, r *rig) {
			each(r.nodes, func(n *fakeredis.Node) { n.Deny("zadd") })
			r.setKeys(time.Second, time.Second, time.Second)
			require.NoError(t, r.Do(t.Context(), "a", noWork))
		},
		"restart": func(t *testing.T, r *rig) {
			r.nodes[0].Kill()
			require.NoError(t, r.Do(t.Context(), "a", noWork))
			r.nodes[0].Start()
			r.nodes[0].FailWith("*", "LOADING Redis is loading the dataset in memory")
			faketime.Advance(2 * time.Second)
			require.NoError(t, r.Do(t.Context(), "a", noWork))
		},
	} {
		t.Run(name, func(t *testing.T) {
			watchOnBothTransports(t, 0, func(t *testing.T, r *rig, o *operator) {
				routine(t, r)
				o.requireNoRejection(t)
			})
		})
	}
}

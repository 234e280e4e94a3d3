package redlock_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

const (
	replying    = "state=online,offset=7,lag=1"
	silent      = "state=online,offset=7,lag=3"
	cutOffCause = "none of the master's replicas replies"

	// checkTime is how long a manager that is in use may take to check a master behind Sentinel.
	checkTime = 1250 * time.Millisecond
)

// onSentinelKinds runs f with a connected manager for each way to reach a master behind Sentinel.
func onSentinelKinds(
	t *testing.T, cfg redlock.Config, f func(t *testing.T, r *rig, log *strings.Builder),
) {
	t.Helper()
	for kind, node := range sentinelKinds {
		t.Run(kind, func(t *testing.T) {
			behindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig, _ []*fakeredis.Sentinel) {
				var log strings.Builder
				cfg.Nodes = []redlock.Node{node(r, r.net.DialContext)}
				r.Manager = r.newManager(cfg, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				require.NoError(t, r.Admit(t.Context()))
				f(t, r, &log)
			})
		})
	}
}

// requireCutOff requires that the master grants no lock, and that the error names the ways out.
func (r *rig) requireCutOff() {
	r.t.Helper()
	_, err := r.TryLock(r.t.Context(), "new")
	require.ErrorIs(r.t, err, redlock.ErrNoQuorum)
	require.ErrorContains(r.t, err, cutOffCause, "start a replica", "Admit", "restart the process")
	synctest.Wait()
	r.requireKeys("new", 0)
}

// A master whose replicas are all silent neither grants nor renews, also after it has dropped them. Its locks are not
// ended, but expire. Reads and releases go on, and the log has one line.
func TestCutOff(t *testing.T) {
	t.Parallel()
	for _, cfg := range []redlock.Config{{}, {RestartGuard: time.Minute}} {
		onSentinelKinds(t, cfg, func(t *testing.T, r *rig, log *strings.Builder) {
			renewed, released := r.mustLock(r.Manager, "a", redlock.WithAutoRenew()), r.mustLock(r.Manager, "b")
			detached := r.mustLock(r.Manager, "c")
			require.NoError(t, detached.Detach())
			r.nodes[0].ListReplicas(silent, silent)
			faketime.Advance(checkTime)
			r.requireCutOff()
			until := renewed.Until()
			require.ErrorContains(t, released.Extend(t.Context(), time.Minute), cutOffCause)
			_, err := r.Resume(t.Context(), "c", detached.Token()) // its key may have an extension that has not counted
			require.ErrorContains(t, err, cutOffCause)
			requirelock.Locked(t, r.Manager, "b", true)
			r.mustUnlock(released)
			r.requireKeys("b", 0)
			requirelock.Ended(t, renewed, redlock.ErrExpired)
			require.Equal(t, "the time since the end of the validity", time.Since(until), 0)

			for _, remaining := range [][]string{{silent}, nil} {
				r.nodes[0].ListReplicas(remaining...)
				r.nodes[0].KillClients()
				faketime.Advance(time.Minute)
				r.requireCutOff()
			}
			require.Equal(t, "lines", strings.Count(log.String(), "neither grants nor renews"), 1)
		})
	}
}

// The master votes again when a replica replies, the node has another server, or Admit is called.
func TestCutOff_Ends(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(r *rig){
		"reply":   func(r *rig) { r.nodes[0].ListReplicas(silent, replying) },
		"restart": func(r *rig) { r.nodes[0].Start() },
		"Admit":   func(r *rig) { require.NoError(r.t, r.Admit(r.t.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			onSentinelKinds(t, redlock.Config{}, func(_ *testing.T, r *rig, _ *strings.Builder) {
				for _, replicas := range [][]string{{silent, silent}, nil} {
					r.nodes[0].ListReplicas(replicas...)
					faketime.Advance(checkTime)
					r.requireCutOff()
				}
				end(r)
				faketime.Advance(checkTime)
				r.timeLock(r.Manager)
			})
		})
	}
}

// By URI, an idle manager notices the silent replicas before the master drops them. It keeps its connection, and so
// can vote again while the Sentinels are out of reach.
func TestCutOff_Idle(t *testing.T) {
	t.Parallel()
	behindSentinels(t, redlock.Node{}, func(_ *testing.T, r *rig, fakes []*fakeredis.Sentinel) {
		r.connect()
		each(fakes, func(s *fakeredis.Sentinel) { s.Blackhole(true) })
		for _, replicas := range [][]string{{silent, silent}, nil} {
			r.nodes[0].ListReplicas(replicas...)
			faketime.Advance(checkTime)
		}
		r.requireCutOff()
		r.nodes[0].ListReplicas(replying)
		faketime.Advance(checkTime)
		r.timeLock(r.Manager)
	})
}

// Only two or more real replicas that are all silent count, and only behind Sentinel and without Replicas.
func TestCutOff_NotApplied(t *testing.T) {
	t.Parallel()
	onSentinelKinds(t, redlock.Config{}, func(_ *testing.T, r *rig, _ *strings.Builder) {
		for _, replicas := range [][]string{
			{silent}, {silent, replying}, {silent, "state=online,offset=7,lag=2"}, {silent, "state=online,offset=0,lag=9"},
			{silent, "state=wait_bgsave,offset=7,lag=9"}, {"state=online,lag=9", "state=online,lag=9"},
		} {
			r.nodes[0].ListReplicas(replicas...)
			faketime.Advance(checkTime)
			r.timeLock(r.Manager)
		}
	})
	behindSentinels(t, redlock.Node{Replicas: 1}, func(_ *testing.T, r *rig, _ []*fakeredis.Sentinel) {
		r.nodes[0].SetReplicas(1, 0)
		r.nodes[0].ListReplicas(silent, silent)
		r.timeLock(r.Manager)
		r.timeLock(r.newManager(redlock.Config{Nodes: []redlock.Node{{Host: nodeHost(0)}}}))
		r.timeLock(r.newManager(onClient(r.newClient(redis.Options{}))))
	})
}

// A renewed lock survives replicas that are silent for a few seconds.
func TestCutOff_Brief(t *testing.T) {
	t.Parallel()
	onSentinelKinds(t, redlock.Config{}, func(t *testing.T, r *rig, _ *strings.Builder) {
		lock := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		for range 5 {
			r.nodes[0].ListReplicas(silent, silent)
			faketime.Advance(4 * time.Second)
			r.requireCutOff()
			r.nodes[0].ListReplicas(replying, replying)
			faketime.Advance(2 * time.Second)
		}
		requirelock.Held(t, lock)
	})
}

// A master that is cut off counts as a rejection, because a quorum would hide it.
func TestCutOff_Rejection(t *testing.T) {
	t.Parallel()
	behindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig, _ []*fakeredis.Sentinel) {
		rejections := make(chan error, 10)
		hooks := redlock.Hooks{NodeRejected: func(e redlock.NodeEvent) { rejections <- e.Err }}
		r.nodes[0].ListReplicas(silent, silent)
		for _, node := range sentinelKinds {
			cfg := redlock.Config{Nodes: []redlock.Node{node(r, r.net.DialContext)}}
			r.Manager = r.newManager(cfg, redlock.WithHooks(hooks))
			r.requireCutOff()
			r.requireCutOff()
			require.Equal(t, "rejections", len(rejections), 1)
			require.ErrorContains(t, <-rejections, cutOffCause)
		}
	})
}

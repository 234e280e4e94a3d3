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
	"github.com/redlock-go/redlock/internal/testing/rig"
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
	t *testing.T, cfg redlock.Config, f func(t *testing.T, r *rig.Rig, log *strings.Builder),
) {
	t.Helper()
	for kind, node := range sentinelKinds {
		t.Run(kind, func(t *testing.T) {
			rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, _ []*fakeredis.Sentinel) {
				var log strings.Builder
				cfg.Nodes = []redlock.Node{node(r, r.Net.DialContext)}
				r.Manager = r.NewManager(cfg, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				require.NoError(t, r.Admit(t.Context()))
				f(t, r, &log)
			})
		})
	}
}

// requireCutOff requires that the master grants no lock, and that the error names the ways out.
func requireCutOff(r *rig.Rig) {
	r.T.Helper()
	_, err := r.TryLock(r.T.Context(), "new")
	require.ErrorIs(r.T, err, redlock.ErrNoQuorum)
	require.ErrorContains(r.T, err, cutOffCause, "start a replica", "Admit", "restart the process")
	synctest.Wait()
	r.RequireKeys("new", 0)
}

// A master whose replicas are all silent neither grants nor renews, also after it has dropped them. Its locks are not
// ended, but expire. Reads and releases go on, and the log has one line.
func TestCutOff(t *testing.T) {
	t.Parallel()
	for _, cfg := range []redlock.Config{{}, {RestartGuard: time.Minute}} {
		onSentinelKinds(t, cfg, func(t *testing.T, r *rig.Rig, log *strings.Builder) {
			renewed, released := r.MustLock(r.Manager, "a", redlock.WithAutoRenew()), r.MustLock(r.Manager, "b")
			detached := r.MustLock(r.Manager, "c")
			require.NoError(t, detached.Detach())
			r.Nodes[0].ListReplicas(silent, silent)
			faketime.Advance(checkTime)
			requireCutOff(r)
			until := renewed.Until()
			require.ErrorContains(t, released.Extend(t.Context(), time.Minute), cutOffCause)
			_, err := r.Resume(t.Context(), "c", detached.Token()) // its key may have an extension that has not counted
			require.ErrorContains(t, err, cutOffCause)
			requirelock.Locked(t, r.Manager, "b", true)
			r.MustUnlock(released)
			r.RequireKeys("b", 0)
			requirelock.Ended(t, renewed, redlock.ErrExpired)
			require.Equal(t, "the time since the end of the validity", time.Since(until), 0)

			for _, remaining := range [][]string{{silent}, nil} {
				r.Nodes[0].ListReplicas(remaining...)
				r.Nodes[0].KillClients()
				faketime.Advance(time.Minute)
				requireCutOff(r)
			}
			require.Equal(t, "lines", strings.Count(log.String(), "neither grants nor renews"), 1)
		})
	}
}

// The master votes again when a replica replies, the node has another server, or Admit is called.
func TestCutOff_Ends(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(r *rig.Rig){
		"reply":   func(r *rig.Rig) { r.Nodes[0].ListReplicas(silent, replying) },
		"restart": func(r *rig.Rig) { r.Nodes[0].Start() },
		"Admit":   func(r *rig.Rig) { require.NoError(r.T, r.Admit(r.T.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			onSentinelKinds(t, redlock.Config{}, func(_ *testing.T, r *rig.Rig, _ *strings.Builder) {
				for _, replicas := range [][]string{{silent, silent}, nil} {
					r.Nodes[0].ListReplicas(replicas...)
					faketime.Advance(checkTime)
					requireCutOff(r)
				}
				end(r)
				faketime.Advance(checkTime)
				timeLock(r, r.Manager)
			})
		})
	}
}

// By URI, an idle manager notices the silent replicas before the master drops them. It keeps its connection, and so
// can vote again while the Sentinels are out of reach.
func TestCutOff_Idle(t *testing.T) {
	t.Parallel()
	rig.BehindSentinels(t, redlock.Node{}, func(_ *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
		r.Connect()
		rig.Each(fakes, func(s *fakeredis.Sentinel) { s.Blackhole(true) })
		for _, replicas := range [][]string{{silent, silent}, nil} {
			r.Nodes[0].ListReplicas(replicas...)
			faketime.Advance(checkTime)
		}
		requireCutOff(r)
		r.Nodes[0].ListReplicas(replying)
		faketime.Advance(checkTime)
		timeLock(r, r.Manager)
	})
}

// Only two or more real replicas that are all silent count, and only behind Sentinel and without Replicas.
func TestCutOff_NotApplied(t *testing.T) {
	t.Parallel()
	onSentinelKinds(t, redlock.Config{}, func(_ *testing.T, r *rig.Rig, _ *strings.Builder) {
		for _, replicas := range [][]string{
			{silent}, {silent, replying}, {silent, "state=online,offset=7,lag=2"}, {silent, "state=online,offset=0,lag=9"},
			{silent, "state=wait_bgsave,offset=7,lag=9"}, {"state=online,lag=9", "state=online,lag=9"},
		} {
			r.Nodes[0].ListReplicas(replicas...)
			faketime.Advance(checkTime)
			timeLock(r, r.Manager)
		}
	})
	rig.BehindSentinels(t, redlock.Node{Replicas: 1}, func(_ *testing.T, r *rig.Rig, _ []*fakeredis.Sentinel) {
		r.Nodes[0].SetReplicas(1, 0)
		r.Nodes[0].ListReplicas(silent, silent)
		timeLock(r, r.Manager)
		timeLock(r, r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: rig.NodeHost(0)}}}))
		timeLock(r, r.NewManager(rig.OnClient(r.NewClient(redis.Options{}))))
	})
}

// A renewed lock survives replicas that are silent for a few seconds.
func TestCutOff_Brief(t *testing.T) {
	t.Parallel()
	onSentinelKinds(t, redlock.Config{}, func(t *testing.T, r *rig.Rig, _ *strings.Builder) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		for range 5 {
			r.Nodes[0].ListReplicas(silent, silent)
			faketime.Advance(4 * time.Second)
			requireCutOff(r)
			r.Nodes[0].ListReplicas(replying, replying)
			faketime.Advance(2 * time.Second)
		}
		requirelock.Held(t, lock)
	})
}

// A master that is cut off counts as a rejection, because a quorum would hide it.
func TestCutOff_Rejection(t *testing.T) {
	t.Parallel()
	rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, _ []*fakeredis.Sentinel) {
		rejections := make(chan error, 10)
		hooks := redlock.Hooks{NodeRejected: func(e redlock.NodeEvent) { rejections <- e.Err }}
		r.Nodes[0].ListReplicas(silent, silent)
		for _, node := range sentinelKinds {
			cfg := redlock.Config{Nodes: []redlock.Node{node(r, r.Net.DialContext)}}
			r.Manager = r.NewManager(cfg, redlock.WithHooks(hooks))
			requireCutOff(r)
			requireCutOff(r)
			require.Equal(t, "rejections", len(rejections), 1)
			require.ErrorContains(t, <-rejections, cutOffCause)
		}
	})
}

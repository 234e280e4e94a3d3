package redlock_test

import (
	"errors"
	"fmt"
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

// These tests are about the ways in which a node can get another server, which the check must all find.

// requireOneHolder has rival try the resource of a lost lock, every millisecond until it succeeds.
func requireOneHolder(t *testing.T, lost *redlock.Lock, rival *redlock.Manager) {
	t.Helper()
	for start := time.Now(); time.Since(start) < require.Deadline; faketime.Sleep(time.Millisecond) {
		if lock, err := rival.TryLock(t.Context(), lost.Resource()); err == nil {
			require.ErrorIs(t, lost.Err(), redlock.ErrLost)
			require.NoError(t, lock.Unlock(t.Context()))
			return
		}
	}
	t.Fatalf("the rival has not acquired %q", lost.Resource())
}

// holdAtPhases runs f with a lock that is not renewed, at several times between two heartbeats. configure may be nil.
func holdAtPhases(t *testing.T, configure func(*fakeredis.Node), f func(t *testing.T, r *rig.Rig, lock *redlock.Lock)) {
	t.Helper()
	for _, age := range []time.Duration{time.Millisecond, 1100 * time.Millisecond, 2900 * time.Millisecond} {
		t.Run(fmt.Sprint(age), func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				if configure != nil {
					configure(r.Nodes[0])
				}
				lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Minute))
				faketime.Advance(age)
				f(t, r, lock)
			})
		})
	}
}

// onEachInfo runs holdAtPhases with the whole of INFO replication, and with only the role.
func onEachInfo(t *testing.T, f func(t *testing.T, r *rig.Rig, lock *redlock.Lock)) {
	t.Helper()
	t.Run("whole", func(t *testing.T) { holdAtPhases(t, nil, f) })
	t.Run("role only", func(t *testing.T) { holdAtPhases(t, (*fakeredis.Node).ReportRoleOnly, f) })
}

// A holder leaves a demoted primary that keeps its connections, before a rival can acquire on the new one.
func TestGrace_MovedEndpoint(t *testing.T) {
	t.Parallel()
	onEachInfo(t, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		rival := r.NewManager(redlock.Config{})
		require.NoError(t, rival.Ping(t.Context()))
		promoted := r.Net.Start(t, rig.NodeAddress(1))
		r.Nodes[0].Demote()
		r.Net.Redirect(rig.NodeAddress(0), promoted)
		requireOneHolder(t, lock, rival)
	})
}

// A holder notices that a proxy has moved its connection to an empty server.
func TestGrace_Proxy(t *testing.T) {
	t.Parallel()
	onEachInfo(t, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		r.Nodes[0].ReplaceBehindProxy()
		requireOneHolder(t, lock, r.NewManager(redlock.Config{}))
	})
}

// A former master that is promoted again is another server, although it keeps its run_id.
func TestGrace_PromotedAgain(t *testing.T) {
	t.Parallel()
	holdAtPhases(t, nil, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		rival := r.NewManager(r.Config)
		timeLock(r, rival)
		r.Nodes[0].Demote()
		r.Nodes[0].FlushAll()
		r.Nodes[0].KillClients()
		r.Nodes[0].SetRole("master")
		faketime.Advance(time.Second) // no failover is faster
		requireOneHolder(t, lock, rival)
	})
}

// Without master_replid2, that needs a manager that has seen the server as a replica.
func TestGrace_PromotedAgainRoleOnly(t *testing.T) {
	t.Parallel()
	holdAtPhases(t, (*fakeredis.Node).ReportRoleOnly, func(t *testing.T, r *rig.Rig, lock *redlock.Lock) {
		r.Nodes[0].Demote()
		faketime.Advance(3 * time.Second)
		r.Nodes[0].FlushAll()
		r.Nodes[0].SetRole("master")
		faketime.Advance(noticeTime)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
	})
}

// A busy rival on a failover client gets no lock from a new master that has the scripts, until the holder has checked.
func TestGrace_FailoverClient(t *testing.T) {
	t.Parallel()
	rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
		holder, rival := managerOn(r, sentinelKinds["client"]), managerOn(r, sentinelKinds["client"])
		timeLock(r, r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: rig.NodeHost(1)}}})) // loads the scripts
		lock := r.MustLock(holder, "a")
		requirelock.Taken(t, rival, "a")
		rig.Each(fakes, func(s *fakeredis.Sentinel) { s.SwitchMaster(rig.NodeAddress(1)) })
		synctest.Wait()
		requireOneHolder(t, lock, rival)
	})
}

// A holder that is cut off from the third node does not wait for it, if one of its two nodes has lost the lock.
func TestGrace_SilentThirdNode(t *testing.T) {
	t.Parallel()
	for phase := range 4 {
		t.Run(fmt.Sprint(phase), func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				r.Nodes[2].Blackhole(true)
				r.Connect()
				faketime.Advance(10*time.Second + time.Duration(phase)*time.Second)
				lock := r.MustLock(r.Manager, "a")
				faketime.Advance(999 * time.Millisecond)
				r.Nodes[0].StartEmpty()
				faketime.Advance(noticeTime)
				require.ErrorIs(t, lock.Err(), redlock.ErrLost)
			})
		})
	}
}

// If the ACL denies INFO, a holder by URI checks its locks on each new connection, nothing waits, and the log names the
// permission. A server that merely lacks INFO gets no check.
func TestGrace_InfoDenied(t *testing.T) {
	t.Parallel()
	for reply, denied := range map[string]bool{"NOPERM no permissions to run 'info'": true, "ERR unknown command": false} {
		var log strings.Builder
		rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Nodes[0].FailWith("info", reply)
			lock := r.MustLock(r.Manager, "a")
			r.Nodes[0].KillClients()
			faketime.Advance(rig.GraceRetry)
			requirelock.Held(t, lock)
			r.Nodes[0].StartEmpty()
			faketime.Advance(rig.GraceRetry)
			require.Equal(t, "lost", errors.Is(lock.Err(), redlock.ErrLost), denied)
			require.Equal(t, "the wait", timeLock(r, r.Manager), 0)
		}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		require.Equal(t, "one warning of +info", strings.Count(log.String(), "+info") == 1, denied)
	}
}

// A server that refuses INFO for one session is the same server afterwards.
func TestGrace_InfoGap(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		for _, reply := range []string{"", "ERR try again", ""} {
			r.Nodes[0].FailWith("info", reply)
			r.Nodes[0].KillClients()
			require.Between(t, "the wait", timeLock(r, r.Manager), 0, 250*time.Millisecond)
		}
	})
}

// The checks behind its acquires spare a busy client the heartbeat, which would take another connection.
func TestGrace_BusyClient(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		client := r.NewClient(redis.Options{})
		m := r.NewManager(rig.OnClient(client))
		timeLock(r, m)
		r.Nodes[0].SetDelay(0, 150*time.Millisecond)
		for range 30 {
			faketime.Sleep(170 * time.Millisecond)
			timeLock(r, m)
		}
		require.Equal(t, "connections", client.PoolStats().PipelineStats.TotalConns, 1)
	})
}

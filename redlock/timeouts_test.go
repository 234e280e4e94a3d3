package redlock_test

import (
	"math"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Without a majority, every call fails within the majority wait plus ConnectTimeout.
func TestTimeouts_Default(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, rig.AllCalls, func(t *testing.T, r *rig.Rig, call rig.Call) {
		lock := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes[:2], (*fakeredis.Node).Pause)
		start := time.Now()
		require.ErrorIs(t, call(r, lock), redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
	})
}

// An explicit NodeTimeout bounds the whole round, including connecting.
func TestTimeouts_NodeTimeout(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rig.ShortTimeout, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(200 * time.Millisecond)
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "elapsed time", time.Since(start), rig.ShortTimeout.NodeTimeout)
	})
}

// With a NodeTimeout that stands for "none", a late replica still counts.
func TestTimeouts_HugeWithReplica(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{100 * 365 * 24 * time.Hour, math.MaxInt64} {
		rig.Bubble(t, 1, redlock.Config{Nodes: rig.OneReplica.Nodes, NodeTimeout: timeout}, func(t *testing.T, r *rig.Rig) {
			r.Nodes[0].SetReplicas(1, 300*time.Millisecond)
			r.MustUnlock(r.MustLock(r.Manager, "a"))
		})
	}
}

// With a NodeTimeout that stands for "none", the keys that a failed release has left do not cause a flood of checks.
func TestTimeouts_HugeWithToken(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{NodeTimeout: math.MaxInt64}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		lock := r.MustLock(r.Manager, "a", rig.JobToken)
		r.Nodes[0].FailWith("del", "ERR refused")
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		requireNoFlood(r, 5*time.Second)
		r.RequireKeys("a", 1)
		faketime.Advance(time.Minute) // Close would report the key until it has expired
	})
}

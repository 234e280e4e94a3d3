package transport_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// tryLockMany calls TryLock concurrently for n resources.
func tryLockMany(r *rig.Rig, n int) []error {
	errs := make([]error, n)
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() { _, errs[i] = r.TryLock(r.T.Context(), fmt.Sprint(i)) })
	}
	callers.Wait()
	return errs
}

// An acquire, an extension and Resume count only once all replicas have acknowledged them.
func TestReplicas_Acknowledged(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 2}}}
	rig.Bubble(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
		node, again := r.Nodes[0], r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 2}}})
		node.SetReplicas(2, 0)
		lock := r.MustLock(r.Manager, "a")
		require.NoError(t, lock.Extend(t.Context(), 0))
		node.SetReplicas(1, 0)
		_, resumed := again.Resume(t.Context(), "a", lock.Token())
		_, tried := r.TryLock(t.Context(), "b")
		for _, err := range []error{lock.Extend(t.Context(), 0), resumed, tried} {
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
		}
		faketime.Advance(time.Second)
		r.RequireKeys("b", 0)
		node.SetReplicas(2, 0)
		_, err := again.Resume(t.Context(), "a", lock.Token())
		require.NoError(t, err)
		for _, c := range node.Commands() {
			if c.Name == "WAIT" && c.Args[1] == "0" {
				t.Error("WAIT was sent with a timeout of 0, which blocks the connection forever")
			}
		}
	})
}

// Concurrent writes share a WAIT, and a dead replica builds no backlog.
func TestReplicas_SharedWait(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rig.OneReplica, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		for _, err := range tryLockMany(r, 256) {
			require.ErrorContains(t, err, "replicas did not acknowledge")
		}
		r.Nodes[0].SetReplicas(1, 3*time.Millisecond)
		start := time.Now()
		require.NoError(t, errors.Join(tryLockMany(r, 256)...))
		require.Between(t, "elapsed time", time.Since(start), 0, 6*time.Millisecond)
		require.Between(t, "WAIT commands", rig.CountCommands(r.Nodes[0], "WAIT"), 1, 4)
	})
}

// The error of WAIT itself is reported.
func TestReplicas_WaitError(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rig.OneReplica, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Deny("wait")
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "WAIT: NOPERM")
	})
}

// An extension writes even if it does not change the TTL, because WAIT covers only the writes of its connection.
func TestReplicas_ShorterExtend(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rig.OneReplica, func(t *testing.T, r *rig.Rig) {
		node := r.Nodes[0]
		node.SetReplicas(1, 0)
		lock := r.MustLock(r.Manager, "a")
		require.NoError(t, lock.Extend(t.Context(), time.Second))
		for _, write := range []string{"set", "pexpire"} {
			node.FailWith(write, "ERR it was a write")
		}
		require.ErrorContains(t, lock.Extend(t.Context(), time.Second), "it was a write")
	})
}

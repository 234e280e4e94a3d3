package redlock_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A node votes with whichever master its address leads to.
func TestFailover_AddressMoves(t *testing.T) {
	t.Parallel()
	rig.BehindAnAddress(t, func(t *testing.T, r *rig.Rig, leads *atomic.Pointer[func() int]) {
		at := 0
		for _, next := range []int{3, 0, 3, 0} {
			r.Connect()
			lock := r.MustLock(r.Manager, "a")
			r.RequireKeys("a", 3)
			if !r.Nodes[at].Exists("a") {
				t.Errorf("the address leads to server %d, which does not have the key", at)
			}
			r.MustUnlock(lock)
			rig.LeadTo(leads, next)
			r.Nodes[at].KillClients()
			at = next
			faketime.Advance(time.Second)
		}
	})
}

// A manager leaves a server that replies READONLY, and dials its address again.
func TestFailover_ReadOnlyReplica(t *testing.T) {
	t.Parallel()
	rig.BehindAnAddress(t, func(t *testing.T, r *rig.Rig, leads *atomic.Pointer[func() int]) {
		r.Connect()
		r.Nodes[0].SetRole("slave")
		r.Nodes[0].FailWith("set", "READONLY You can't write against a read only replica.")
		rig.LeadTo(leads, 3)
		r.MustUnlock(r.MustLock(r.Manager, "a")) // on the other two; this one is found out
		faketime.Advance(time.Second)
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 3)
		require.Equal(t, "connections to the replica", len(r.Nodes[0].Conns()), 0)
		require.Equal(t, "EXISTS a on the new master", r.Nodes[3].Exists("a"), true)
	})
}

// A server that has become a writable replica stops voting.
func TestFailover_WritableReplica(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[0].SetRole("slave")
		faketime.Advance(6 * time.Second) // it refuses nothing, so only a periodic check reveals its role
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 2)
	})
}

// A call succeeds if the address of a demoted master already leads to its successor.
func TestFailover_DemotedMaster(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Net.Redirect("10.0.0.1:6379", r.Net.Start(t, "10.0.0.9:6379"))
		r.Nodes[0].Demote()
		r.MustUnlock(r.MustLock(r.Manager, "a"))
		_ = r.Close(t.Context()) // it may report the demoted master
	})
}

// A demoted master reports nothing about a lock, although it would run a script that only reads.
func TestFailover_StaleReads(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]func(context.Context, *rig.Rig, *redlock.Lock) error{
		"IsHeld": func(ctx context.Context, _ *rig.Rig, l *redlock.Lock) error {
			_, err := l.IsHeld(ctx)
			return err
		},
		"Inspect": func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
			_, err := r.Inspect(ctx, "a")
			return err
		},
		"Extend without the key": func(ctx context.Context, r *rig.Rig, l *redlock.Lock) error {
			r.Nodes[0].FlushAll()
			return l.Extend(ctx, 0)
		},
		"Unlock without the key": func(ctx context.Context, r *rig.Rig, l *redlock.Lock) error {
			r.Nodes[0].FlushAll()
			return l.Unlock(ctx)
		},
	}, func(t *testing.T, r *rig.Rig, call func(context.Context, *rig.Rig, *redlock.Lock) error) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[0].Demote()
		require.ErrorIs(t, call(t.Context(), r, lock), redlock.ErrNoQuorum)
		r.Nodes[0].SetRole("master")
	})
}

// A demoted master does not refuse a reader because of a writer that only its old data has.
func TestFailover_StaleWriter(t *testing.T) {
	t.Parallel()
	for name, addWriter := range map[string]func(*rig.Rig){
		"holding": func(r *rig.Rig) { r.Nodes[0].Do("SET", "a", "writer") },
		"waiting": func(r *rig.Rig) {
			r.MustLock(r.NewManager(redlock.Config{}), "a", asReader)
			enqueue(r, 1)[0].Freeze()
		},
		"about to acquire": func(r *rig.Rig) {
			reader := r.MustLock(r.NewManager(redlock.Config{}), "a", asReader)
			enqueue(r, 1)[0].Freeze()
			r.MustUnlock(reader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				addWriter(r)
				exists := r.Nodes[0].Exists("a")
				_, err := r.TryLock(t.Context(), "a", asReader)
				require.ErrorIs(t, err, redlock.ErrTaken)
				require.Equal(t, "EXISTS after a refusal", r.Nodes[0].Exists("a"), exists)

				r.Net.Redirect("10.0.0.1:6379", r.Net.Start(t, "10.0.0.9:6379"))
				r.Nodes[0].Demote()
				lock, err := r.TryLock(t.Context(), "a", asReader)
				r.Nodes[0].SetRole("master") // for the releases of the other managers
				require.NoError(t, err)
				r.MustUnlock(lock)
			})
		})
	}
}

// A reader leaves no entry on the new master if a proxy repeats its acquire after the demotion of the old one.
func TestFailover_RepeatedReader(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.MustUnlock(r.MustLock(r.Manager, "a", asReader))
		old, successor := r.Nodes[0], r.Net.Start(t, "10.0.0.9:6379")
		acquires, repeat := make(chan fakeredis.Command, 1), make(chan struct{})
		old.OnCommand(func(c fakeredis.Command) fakeredis.Action {
			if !slices.Contains(c.Args, "arrive") {
				return fakeredis.Action{}
			}
			acquires <- c
			return fakeredis.Action{Until: repeat}
		})
		result := make(chan error, 1)
		go func() {
			_, err := r.TryLock(t.Context(), "a", asReader)
			result <- err
		}()

		old.Do(slices.Concat([]string{"EVAL", scripts.Reader}, (<-acquires).Args[1:])...)
		require.NoError(t, old.CopyTo(successor))
		require.Equal(t, "the value on the new master", successor.Get("a"), rig.ReadersMarker)
		r.Net.Redirect("10.0.0.1:6379", successor)
		old.Demote()
		close(repeat)
		require.ErrorIs(t, <-result, redlock.ErrNoQuorum)
		faketime.Advance(4 * time.Second) // less than the TTL
		require.Equal(t, "keys on the new master", len(successor.Keys()), 0)
	})
}

package redlock_test

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// behindAnAddress runs f with a manager on three nodes. The address of the first one
// leads to the server that the function in leads names at each dial: 0, or 3.
func behindAnAddress(t *testing.T, f func(t *testing.T, r *rig, leads *atomic.Pointer[func() int])) {
	t.Helper()
	bubble(t, 4, redlock.Config{}, func(t *testing.T, r *rig) {
		var leads atomic.Pointer[func() int]
		leadTo(&leads, 0)
		r.Manager = r.newManager(redlock.Config{Nodes: []redlock.Node{
			{Host: "redis.internal", Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return r.net.DialContext(ctx, network, nodeAddress((*leads.Load())()))
			}},
			{Host: "10.0.0.2"}, {Host: "10.0.0.3"},
		}})
		f(t, r, &leads)
	})
}

func leadTo(leads *atomic.Pointer[func() int], server int) {
	always := func() int { return server }
	leads.Store(&always)
}

func leadInTurn(leads *atomic.Pointer[func() int], servers ...int) {
	var dials atomic.Int64
	inTurn := func() int { return servers[int(dials.Add(1))%len(servers)] }
	leads.Store(&inTurn)
}

// A node votes with whichever master its address leads to.
func TestFailover_AddressMoves(t *testing.T) {
	t.Parallel()
	behindAnAddress(t, func(t *testing.T, r *rig, leads *atomic.Pointer[func() int]) {
		at := 0
		for _, next := range []int{3, 0, 3, 0} {
			r.connect()
			lock := r.mustLock(r.Manager, "a")
			r.requireKeys("a", 3)
			if !r.nodes[at].Exists("a") {
				t.Errorf("the address leads to server %d, which does not have the key", at)
			}
			r.mustUnlock(lock)
			leadTo(leads, next)
			r.nodes[at].KillClients()
			at = next
			faketime.Advance(time.Second)
		}
	})
}

// A manager leaves a server that replies READONLY, and dials its address again.
func TestFailover_ReadOnlyReplica(t *testing.T) {
	t.Parallel()
	behindAnAddress(t, func(t *testing.T, r *rig, leads *atomic.Pointer[func() int]) {
		r.connect()
		r.nodes[0].SetRole("slave")
		r.nodes[0].FailWith("set", "READONLY You can't write against a read only replica.")
		leadTo(leads, 3)
		r.mustUnlock(r.mustLock(r.Manager, "a")) // on the other two; this one is found out
		faketime.Advance(time.Second)
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 3)
		require.Equal(t, "connections to the replica", len(r.nodes[0].Conns()), 0)
		require.Equal(t, "EXISTS a on the new master", r.nodes[3].Exists("a"), true)
	})
}

// A server that has become a writable replica stops voting.
func TestFailover_WritableReplica(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[0].SetRole("slave")
		faketime.Advance(6 * time.Second) // it refuses nothing, so only a periodic check reveals its role
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 2)
	})
}

// A call succeeds if the address of a demoted master already leads to its successor.
func TestFailover_DemotedMaster(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		r.connect()
		r.net.Redirect("10.0.0.1:6379", r.net.Start(t, "10.0.0.9:6379"))
		r.nodes[0].Demote()
		r.mustUnlock(r.mustLock(r.Manager, "a"))
		_ = r.Close(t.Context()) // it may report the demoted master
	})
}

// A demoted master reports nothing about a lock, although it would run a script that only reads.
func TestFailover_StaleReads(t *testing.T) {
	t.Parallel()
	forEachCase(t, 1, redlock.Config{}, map[string]func(context.Context, *rig, *redlock.Lock) error{
		"IsHeld": func(ctx context.Context, _ *rig, l *redlock.Lock) error {
			_, err := l.IsHeld(ctx)
			return err
		},
		"Inspect": func(ctx context.Context, r *rig, _ *redlock.Lock) error {
			_, err := r.Inspect(ctx, "a")
			return err
		},
		"Extend without the key": func(ctx context.Context, r *rig, l *redlock.Lock) error {
			r.nodes[0].FlushAll()
			return l.Extend(ctx, 0)
		},
		"Unlock without the key": func(ctx context.Context, r *rig, l *redlock.Lock) error {
			r.nodes[0].FlushAll()
			return l.Unlock(ctx)
		},
	}, func(t *testing.T, r *rig, call func(context.Context, *rig, *redlock.Lock) error) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[0].Demote()
		require.ErrorIs(t, call(t.Context(), r, lock), redlock.ErrNoQuorum)
		r.nodes[0].SetRole("master")
	})
}

// A demoted master does not refuse a reader because of a writer that only its old data has.
func TestFailover_StaleWriter(t *testing.T) {
	t.Parallel()
	for name, addWriter := range map[string]func(*rig){
		"holding": func(r *rig) { r.nodes[0].Do("SET", "a", "writer") },
		"waiting": func(r *rig) {
			r.mustLock(r.newManager(redlock.Config{}), "a", asReader)
			enqueue(r, 1)[0].freeze()
		},
		"about to acquire": func(r *rig) {
			reader := r.mustLock(r.newManager(redlock.Config{}), "a", asReader)
			enqueue(r, 1)[0].freeze()
			r.mustUnlock(reader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onBothTransports(t, 1, func(t *testing.T, r *rig) {
				r.connect()
				addWriter(r)
				exists := r.nodes[0].Exists("a")
				_, err := r.TryLock(t.Context(), "a", asReader)
				require.ErrorIs(t, err, redlock.ErrTaken)
				require.Equal(t, "EXISTS after a refusal", r.nodes[0].Exists("a"), exists)

				r.net.Redirect("10.0.0.1:6379", r.net.Start(t, "10.0.0.9:6379"))
				r.nodes[0].Demote()
				lock, err := r.TryLock(t.Context(), "a", asReader)
				r.nodes[0].SetRole("master") // for the releases of the other managers
				require.NoError(t, err)
				r.mustUnlock(lock)
			})
		})
	}
}

// A reader leaves no entry on the new master if a proxy repeats its acquire after the demotion of the old one.
func TestFailover_RepeatedReader(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		r.mustUnlock(r.mustLock(r.Manager, "a", asReader))
		old, successor := r.nodes[0], r.net.Start(t, "10.0.0.9:6379")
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
		require.Equal(t, "the value on the new master", successor.Get("a"), readersMarker)
		r.net.Redirect("10.0.0.1:6379", successor)
		old.Demote()
		close(repeat)
		require.ErrorIs(t, <-result, redlock.ErrNoQuorum)
		faketime.Advance(4 * time.Second) // less than the TTL
		require.Equal(t, "keys on the new master", len(successor.Keys()), 0)
	})
}

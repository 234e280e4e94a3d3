package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// miniredisNode returns a node for server. Like rig.NewPatientManager, it waits for a slow machine.
func miniredisNode(server *miniredis.Miniredis) redlock.Node {
	return redlock.Node{Host: server.Addr(), ConnectTimeout: require.Deadline}
}

// onMiniredis runs test with a manager that has the address of a miniredis server, and with one
// that has a go-redis client.
func onMiniredis(t *testing.T, cfg redlock.Config, test func(*testing.T, *miniredis.Miniredis, *redlock.Manager)) {
	t.Helper()
	for _, name := range []string{"address", "client"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := miniredis.RunT(t)
			cfg := cfg
			cfg.Nodes = []redlock.Node{miniredisNode(server)}
			if name == "client" {
				client := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: require.Deadline})
				t.Cleanup(func() { _ = client.Close() })
				cfg.Nodes[0] = redlock.Client(client)
			}
			test(t, server, rig.NewPatientManager(t, cfg))
		})
	}
}

// Users test with miniredis, whose Lua differs from that of a server. The queue works there too.
func TestMiniredis_Queue(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{Nodes: []redlock.Node{miniredisNode(miniredis.RunT(t))}}
	holder, waiter := rig.NewPatientManager(t, cfg), rig.NewPatientManager(t, cfg)
	ctx := t.Context()
	for _, opts := range [][]redlock.LockOption{nil, {redlock.WithPermits(1)}} {
		lock, err := holder.Lock(ctx, "a", opts...)
		require.NoError(t, err)
		done := make(chan error, 1)
		go func() { done <- waiter.Do(ctx, "a", rig.NoWork, opts...) }()
		require.Eventually(t, func() error {
			if state, err := holder.Inspect(ctx, "a"); state.Waiting != 1 {
				return fmt.Errorf("Inspect = %v, %v; want a waiter", state, err)
			}
			return nil
		})
		require.NoError(t, lock.Unlock(ctx))
		require.NoError(t, require.Receive(t, "the waiter's Do", done))
	}
}

// Lock takes a lock whose key has expired on the server, although its manager has not noticed.
func TestMiniredis_FastForward(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	m := rig.NewPatientManager(t, redlock.Config{Nodes: []redlock.Node{miniredisNode(server)}})
	for range 2 {
		_, err := m.Lock(t.Context(), "a", redlock.WithTTL(time.Hour), redlock.WithWait(require.Deadline))
		require.NoError(t, err)
		server.FastForward(2 * time.Hour)
	}
}

// A lock is a key that a test can read, with the token as its value and the lock's TTL.
func TestMiniredis_Lifecycle(t *testing.T) {
	t.Parallel()
	onMiniredis(t, redlock.Config{}, func(t *testing.T, server *miniredis.Miniredis, m *redlock.Manager) {
		ctx := t.Context()
		lock, err := m.Lock(ctx, "a", redlock.WithTTL(time.Hour))
		require.NoError(t, errors.Join(err, m.Ping(ctx)))
		server.CheckGet(t, "a", lock.Token())
		_, err = m.TryLock(ctx, "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		server.FastForward(time.Minute)
		state, err := m.Inspect(ctx, "a")
		require.NoError(t, err)
		require.Equal(t, "Token", state.Token, lock.Token())
		require.Equal(t, "Remaining", state.Remaining.Round(time.Minute), 59*time.Minute)
		require.NoError(t, lock.Extend(ctx, 0))
		require.Equal(t, "TTL after Extend", server.TTL("a"), time.Hour)
		requireListed(t, m.List, "", "a")
		require.NoError(t, lock.Unlock(ctx))
		require.Equal(t, "keys after Unlock", len(server.Keys()), 0)
	})
}

// Fencing tokens grow, also across an expiry.
func TestMiniredis_Fence(t *testing.T) {
	t.Parallel()
	if strconv.IntSize < 64 {
		t.Skip("miniredis truncates the integers that a script returns to 32 bits")
	}
	onMiniredis(t, redlock.Config{}, func(t *testing.T, server *miniredis.Miniredis, m *redlock.Manager) {
		var last uint64
		for range 3 {
			lock, err := m.TryLock(t.Context(), "a", redlock.WithFence(), redlock.WithTTL(time.Hour))
			require.NoError(t, err)
			state, err := m.Inspect(t.Context(), "a")
			require.NoError(t, err)
			requireFenceAfter(t, lock, last)
			require.Equal(t, "State.Fence", state.Fence, lock.Fence())
			last = lock.Fence()
			server.FastForward(2 * time.Hour)
		}
	})
}

// Do releases the lock, and its renewal notices a key that FastForward has expired.
func TestMiniredis_Do(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{RenewInterval: 20 * time.Millisecond}
	onMiniredis(t, cfg, func(t *testing.T, server *miniredis.Miniredis, m *redlock.Manager) {
		require.NoError(t, m.Do(t.Context(), "a", rig.NoWork))
		require.Equal(t, "EXISTS a after Do", server.Exists("a"), false)
		err := m.Do(rig.WithTimeout(t, require.Deadline), "a", func(ctx context.Context, _ *redlock.Lock) error {
			server.FastForward(2 * time.Hour)
			<-ctx.Done()
			require.ErrorIs(t, context.Cause(ctx), redlock.ErrLost)
			return nil
		})
		require.ErrorIs(t, err, redlock.ErrLost)
	})
}

// FastForward does not move the holder's clock, so the holder notices only at its next request.
func TestMiniredis_HolderClock(t *testing.T) {
	t.Parallel()
	onMiniredis(t, redlock.Config{}, func(t *testing.T, server *miniredis.Miniredis, m *redlock.Manager) {
		ctx := t.Context()
		for name, request := range map[string]func(*redlock.Lock) error{
			"Extend": func(l *redlock.Lock) error { return l.Extend(ctx, 0) },
			"Unlock": func(l *redlock.Lock) error { return l.Unlock(ctx) },
			"IsHeld": func(l *redlock.Lock) error {
				_, err := l.IsHeld(ctx)
				return errors.Join(err, l.Err())
			},
		} {
			lock, err := m.TryLock(ctx, name, redlock.WithTTL(time.Hour))
			server.FastForward(2 * time.Hour)
			require.NoError(t, err)
			require.NoError(t, lock.Err())
			if err := request(lock); !errors.Is(err, redlock.ErrLost) || lock.Valid() {
				t.Errorf("%s = %v, want ErrLost", name, err)
			}
		}
	})
}

// A key outlives its lock until FastForward, because time does not pass on the server.
func TestMiniredis_ServerClock(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	m := rig.NewPatientManager(t, redlock.Config{Nodes: []redlock.Node{miniredisNode(server)}})
	lock, err := m.Lock(t.Context(), "a", redlock.WithTTL(time.Hour))
	require.NoError(t, errors.Join(err, lock.Detach()))
	server.SetTTL("a", time.Nanosecond)
	_, err = m.TryLock(t.Context(), "a")
	require.ErrorIs(t, err, redlock.ErrTaken)
	server.FastForward(time.Nanosecond)
	_, err = m.TryLock(t.Context(), "a")
	require.NoError(t, err)
}

// Three servers form a quorum. The settings that miniredis cannot support fail instead of passing unchecked.
func TestMiniredis_Settings(t *testing.T) {
	t.Parallel()
	node := func(replicas int) redlock.Node {
		n := miniredisNode(miniredis.RunT(t))
		n.Replicas = replicas
		return n
	}
	for name, c := range map[string]struct {
		cfg  redlock.Config
		want error
	}{
		"quorum":       {redlock.Config{Nodes: []redlock.Node{node(0), node(0), node(0)}}, nil},
		"Replicas":     {redlock.Config{Nodes: []redlock.Node{node(1)}}, redlock.ErrNoQuorum},
		"RestartGuard": {redlock.Config{Nodes: []redlock.Node{node(0)}, RestartGuard: time.Hour}, redlock.ErrNoQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := rig.NewPatientManager(t, c.cfg).TryLock(t.Context(), "a")
			require.ErrorIs(t, err, c.want)
		})
	}
}

// A failing server is an outage, not contention.
func TestMiniredis_Outage(t *testing.T) {
	t.Parallel()
	onMiniredis(t, redlock.Config{}, func(t *testing.T, server *miniredis.Miniredis, m *redlock.Manager) {
		require.NoError(t, m.Ping(t.Context()))
		server.SetError("ERR broken")
		_, err := m.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, "ERR broken")
	})
}

// Readers work on miniredis, and its FastForward expires them.
func TestMiniredis_Shared(t *testing.T) {
	t.Parallel()
	onMiniredis(t, redlock.Config{}, func(t *testing.T, server *miniredis.Miniredis, m *redlock.Manager) {
		ctx := t.Context()
		first, err := m.Lock(ctx, "a", asReader)
		require.NoError(t, err)
		second, err := m.TryLock(ctx, "a", asReader)
		require.NoError(t, err)
		require.NoError(t, second.Extend(ctx, 0))
		require.NoError(t, first.Unlock(ctx))
		state, err := m.Inspect(ctx, "a")
		require.NoError(t, err)
		require.Equal(t, "Reading", state.Reading, 1)
		requirelock.Taken(t, m, "a")
		server.FastForward(2 * time.Hour)
		require.Equal(t, "keys", len(server.Keys()), 0)
		require.NoError(t, m.Do(ctx, "a", rig.NoWork))
		require.ErrorIs(t, second.Err(), redlock.ErrLost)
	})
}

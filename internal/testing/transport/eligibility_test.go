package transport_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A replica, a second address of one server and a server that rejects the password do not vote, and
// Ping reports why.
func TestEligibility_Ineligible(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		set    func(r *rig.Rig)
		phrase string
	}{
		"a replica":        {func(r *rig.Rig) { r.Nodes[1].SetRole("slave") }, "replica"},
		"one server twice": {func(r *rig.Rig) { r.Nodes[1].SetRunID(r.Nodes[0].RunID()) }, "one server"},
		"a wrong password": {func(r *rig.Rig) { r.Nodes[1].SetPassword("hunter2") }, "password"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				row.set(r)
				err := r.Ping(t.Context())
				config, ok := errors.AsType[*redlock.ConfigError](err)
				if !ok || !strings.HasPrefix(config.Field, "nodes[") || !strings.Contains(config.Msg, row.phrase) {
					t.Errorf("Ping = %v, want a ConfigError for a node that contains %q", err, row.phrase)
				}
				r.MustLock(r.Manager, "a") // the other two are a majority
				r.RequireKeys("a", 2)
				r.Nodes[2].Kill()
				_, err = r.TryLock(t.Context(), "b")
				if !errors.Is(err, redlock.ErrNoQuorum) || strings.Contains(err.Error(), "hunter") {
					t.Errorf("TryLock = %v, want ErrNoQuorum without the password", err)
				}
			})
		})
	}
}

// Of two nodes that are one server, the second may vote once the first is gone.
func TestEligibility_DuplicateServer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[1].SetRunID(r.Nodes[0].RunID())
		r.Nodes[1].KillClients()
		faketime.Advance(time.Second)
		require.ErrorContains(t, r.Ping(t.Context()), rig.NodeAddress(0), rig.NodeAddress(1))
		r.Nodes[0].Kill()
		faketime.Advance(2 * time.Second)
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 2)
	})
}

// A server that does not report its run ID votes, with a single warning.
func TestEligibility_NoRunID(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetRunID("")
		for range 3 {
			r.Connect()
			r.Nodes[0].KillClients()
			faketime.Advance(3 * time.Second)
		}
		if got := strings.Count(log.String(), "run_id"); got != 1 {
			t.Errorf("got %d warnings, want 1:\n%s", got, &log)
		}
	}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
}

const evictionCause = "evicts held locks"

// A server that begins to evict keeps its vote after a reconnection, and causes a warning. A new manager refuses it,
// and so does the old one once it has restarted.
func TestEligibility_PolicyChanged(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		var log strings.Builder
		m := r.NewManager(r.Config, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		lock := r.MustLock(m, "a", redlock.WithAutoRenew())
		r.Nodes[0].SetEviction("allkeys-lfu")
		r.Nodes[0].Pause() // a client's pool would reconnect unnoticed
		faketime.Advance(3 * time.Second)
		r.Nodes[0].Resume()
		faketime.Advance(time.Minute)
		r.MustUnlock(lock)
		require.ErrorContains(t, r.Ping(t.Context()), evictionCause)

		r.Nodes[0].Start()
		_ = m.Ping(t.Context()) // finds the restart
		faketime.Advance(time.Second)
		require.ErrorContains(t, m.Do(t.Context(), "a", rig.NoWork), evictionCause)
		require.NoError(t, m.Close(t.Context()))
		require.Equal(t, "warnings", strings.Count(log.String(), "allkeys-lfu can evict"), 1)
	})
}

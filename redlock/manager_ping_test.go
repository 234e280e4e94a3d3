package redlock_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Ping succeeds as long as a majority replies.
func TestPing_Quorum(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Kill()
		require.NoError(t, r.Ping(t.Context()))
		r.Nodes[1].Kill()
		err := r.Ping(t.Context())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, rig.NodeAddress(0), rig.NodeAddress(1))
	})
}

// Ping reports a misconfigured node even if the others are a majority.
func TestPing_MisconfiguredMinority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[1].SetPassword("secret")
		requirelock.ConfigError(t, r.Ping(t.Context()), "nodes[1].password")
	})
}

// Ping returns at its deadline.
func TestPing_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		return r.Ping(ctx)
	})
}

// A proxy that closes some of the new connections, because one of its endpoints is dead, is not misconfigured.
// The test tries every choice among the first eight.
func TestPing_ClosedConnections(t *testing.T) {
	t.Parallel()
	for closed := range 1 << 8 {
		rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			var dials atomic.Int32
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				position := dials.Add(1) - 1
				if closed&(1<<position) == 0 {
					return r.Net.DialContext(ctx, network, address)
				}
				client, proxy := net.Pipe()
				return client, proxy.Close()
			}
			m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: rig.NodeHost(0), Dialer: dial}}})
			if bad, misconfigured := errors.AsType[*redlock.ConfigError](m.Ping(t.Context())); misconfigured {
				t.Errorf("with the connections %08b closed, Ping = %v; want no *ConfigError", closed, bad)
			}
			_, err := m.Lock(t.Context(), "a", redlock.WithWait(time.Minute))
			require.NoError(t, err)
		})
	}
}

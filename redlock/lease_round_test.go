package redlock

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// A lock that has used up the numbers for its rounds is still confirmed, and still notices its loss. Through the
// public API, this would take billions of calls.
func TestLease_LastRound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		server := network.Start(t, "10.0.0.1:6379")
		m, err := New(Config{Nodes: []Node{{Host: server.Address(), Dialer: network.DialContext}}})
		require.NoError(t, err)
		defer m.Close(t.Context())
		l, err := m.Lock(t.Context(), "a")
		require.NoError(t, err)
		l.lease.mu.Lock()
		l.lease.rounds = math.MaxUint32 - 2
		l.lease.mu.Unlock()

		for range 3 {
			_, err = l.IsHeld(t.Context())
			require.NoError(t, err)
			require.Equal(t, "the last round that was won", l.lease.lastWonRound(), math.MaxUint32-1)
		}
		server.FlushAll()
		_, err = l.IsHeld(t.Context())
		require.ErrorIs(t, err, ErrLost)
	})
}

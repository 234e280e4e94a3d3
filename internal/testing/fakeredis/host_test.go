package fakeredis

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

func connectFrom(t *testing.T, h *Host) client {
	t.Helper()
	c, err := h.DialContext(t.Context(), "tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return client{c, t}
}

// A crashed host writes nothing more, but its earlier writes arrive.
func TestHost_Crash(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		h := n.net.NewHost()
		c := connectFrom(t, h)
		h.Path(n).SetDelay(time.Second, 0)
		c.send("SET", "k", "v")
		h.Crash()
		_, err := c.Write([]byte("*"))
		require.Equal(t, "write fails", err != nil, true)
		faketime.Advance(time.Second)
		require.Equal(t, "executed", n.Exists("k"), true)
	})
}

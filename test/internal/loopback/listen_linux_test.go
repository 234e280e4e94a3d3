package loopback

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Close frees the port although a copy of the descriptor is still open, as in a forked child.
func TestListen_CopiedDescriptor(t *testing.T) {
	addr := Addr(Port())
	first, err := Listen(addr)
	require.NoError(t, err)
	copied, err := first.(listener).File()
	require.NoError(t, err)
	defer copied.Close()
	require.NoError(t, first.Close())

	second, err := Listen(addr)
	require.NoError(t, err)
	require.NoError(t, second.Close())
}

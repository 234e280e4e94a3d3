package integration

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// New connects to nothing. Ping does, and names the unreachable nodes if there is no quorum.
func TestPing_FirstContact(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	q.cut(0, 1)
	m := q.open(t, redlock.Config{})
	if commands := q.proxies[2].Commands(); len(commands) > 0 {
		t.Errorf("New has sent %q, want nothing", commands)
	}
	err := m.Ping(t.Context())
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	q.wantFailedNodes(t, err, 0, 1)
	q.restore(t)
	require.Eventually(t, func() error { return m.Ping(t.Context()) })
}

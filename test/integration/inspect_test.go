package integration

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Inspect reports the holder and the state of each node, and what it knows even without a quorum.
func TestInspect_PerNode(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m, lock := q.manager(t, redlock.Config{}), q.lock(t, q.manager(t, redlock.Config{Owner: "worker 7"}))
	q.put(t, lock.Resource(), "another's", 0, 2)
	state, err := m.Inspect(t.Context(), lock.Resource())
	require.NoError(t, err)
	if !state.Locked || state.Token != lock.Token() || state.Owner != "worker 7" || state.Fence != 0 ||
		state.Nodes[1].Token != lock.Token() || state.Nodes[2].Token != "another's" || state.Nodes[2].Remaining >= 0 {
		t.Errorf("Inspect = %+v, want the lock of worker 7, and another key on node 2", state)
	}
	q.cut(0, 2)
	state, err = m.Inspect(t.Context(), lock.Resource())
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	if state.Nodes[0].Err == nil || state.Nodes[1].Token != lock.Token() {
		t.Errorf("Inspect = %+v, want an error for node 0 and the token on node 1", state)
	}
}

package docs_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// The Python libraries acquire with SET NX. With the documented prefix, they and this library exclude each
// other, and a release leaves nothing for the waiters of python-redis-lock to pop.
func TestPython_Exclusion(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"", "lock:"} {
		synctest.Test(t, func(t *testing.T) {
			b, ctx := newBench(t), t.Context()
			m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(b.client)}, KeyPrefix: prefix})
			require.NoError(t, err)
			defer func() { _ = m.Close(ctx) }()
			acquire := func() bool { return b.client.SetNX(ctx, prefix+"report", "an ID", time.Minute).Val() }

			lock, err := m.TryLock(ctx, "report")
			require.NoError(t, err)
			require.Equal(t, "acquired while held", acquire(), false)
			require.NoError(t, lock.Unlock(ctx))
			require.Equal(t, "keys after the release", len(b.node.Keys()), 0)
			require.Equal(t, "acquired when free", acquire(), true)
			_, err = m.TryLock(ctx, "report")
			require.ErrorIs(t, err, redlock.ErrTaken)
		})
	}
}

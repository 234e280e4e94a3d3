package integration

import (
	"context"
	"errors"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// IsLocked reports what a majority stores, including keys of another type or without a TTL. It returns
// ErrNoQuorum if the unreachable nodes could change the result.
func TestIsLocked_Majority(t *testing.T) {
	t.Parallel()
	q := shared(t, 5)
	for _, c := range []struct {
		taken, dead int // the first nodes, and the last ones
		locked      bool
		err         error
	}{
		{2, 0, false, nil}, {3, 0, true, nil}, {3, 2, true, nil}, {0, 2, false, nil},
		{1, 2, false, redlock.ErrNoQuorum}, {2, 1, false, redlock.ErrNoQuorum}, {5, 3, false, redlock.ErrNoQuorum},
	} {
		m, resource := q.manager(t, redlock.Config{}), newResource(t)
		for i := range c.taken {
			if i == 0 {
				require.NoError(t, q.servers[0].Client.RPush(t.Context(), resource, "no", "lock").Err())
				t.Cleanup(func() { q.servers[0].Client.Del(context.Background(), resource) })
				continue
			}
			q.put(t, resource, "someone", 0, i)
		}
		for i := range c.dead {
			q.cut(4 - i)
		}
		if locked, err := m.IsLocked(t.Context(), resource); locked != c.locked || !errors.Is(err, c.err) {
			t.Errorf("%+v: IsLocked = %v, %v", c, locked, err)
		}
		if c.locked {
			_, err := m.TryLock(t.Context(), resource)
			require.ErrorIs(t, err, redlock.ErrTaken)
			if n := q.servers[0].Client.LLen(t.Context(), resource).Val(); n != 2 {
				t.Errorf("LLEN = %d, want the list to be unchanged", n)
			}
		}
		q.restore(t)
	}
}

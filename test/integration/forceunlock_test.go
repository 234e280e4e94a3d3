package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// ForceUnlock, and ForceUnlockAll under a key prefix, delete locks with any token, leave other keys alone, and report
// unreachable nodes. The test runs alone, because each node must reply within a fixed 2s before the scan.
func TestForceUnlock_OnlyLocks(t *testing.T) {
	q := shared(t, 3)
	ctx, m, resource := t.Context(), q.manager(t, redlock.Config{}), newResource(t)
	for i, token := range []string{"one", "another", "one"} {
		q.put(t, resource, token, 0, i)
	}
	require.NoError(t, m.ForceUnlock(ctx, resource))
	q.wantFree(t, resource)
	require.NoError(t, m.ForceUnlock(ctx, resource)) // a free one is no error

	const many = 1500 // more than one reply of SCAN
	prefix := resource + "*[a]"
	var pairs []any
	for i := range many {
		pairs = append(pairs, fmt.Sprint(prefix, i), "somebody's")
	}
	for _, s := range q.servers {
		require.NoError(t, s.Client.MSet(ctx, pairs...).Err())
		require.NoError(t, s.Client.RPush(ctx, prefix+"list", "no", "lock").Err())
		t.Cleanup(func() { s.Client.Del(context.Background(), prefix+"list") })
	}
	q.put(t, prefix+"on one node alone", "mine", longTTL, 1)
	q.put(t, resource+"xa", "beside it", longTTL, 0, 1, 2) // the prefix is no pattern
	_, err := m.ForceUnlockAll(ctx, prefix)
	requirelock.ConfigError(t, err, "key_prefix", fmt.Sprint("left: ", many+1))
	prefixed := q.manager(t, redlock.Config{KeyPrefix: resource})
	if n, err := prefixed.ForceUnlockAll(ctx, "*[a]"); n != many+1 || err != nil {
		t.Errorf("ForceUnlockAll = %d, %v; want %d", n, err, many+1)
	}
	q.wantFree(t, prefix+"7")
	q.wantEverywhere(t, resource+"xa", "beside it")
	if n := q.servers[0].Client.LLen(ctx, prefix+"list").Val(); n != 2 {
		t.Error("ForceUnlockAll has deleted a list")
	}
	_, err = m.ForceUnlockAll(ctx, "")
	requirelock.ConfigError(t, err, "prefix")

	q.put(t, resource, "mine", longTTL, 0, 1, 2)
	q.cut(2)
	n, err := prefixed.ForceUnlockAll(ctx, "x")
	if n != 1 || err == nil || !strings.Contains(err.Error(), q.nodes[2].String()) {
		t.Errorf("ForceUnlockAll = %d, %v; want 1 and an error that names the dead node", n, err)
	}
	require.NoError(t, m.ForceUnlock(ctx, resource))
	q.cut(1)
	require.ErrorIs(t, m.ForceUnlock(ctx, resource), redlock.ErrNoQuorum)
}

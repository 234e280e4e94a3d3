package docs_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bsm/redislock"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// On one server, this library and bsm/redislock exclude each other, so programs can migrate one by one.
func TestRedislock_MutualExclusion(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	server := servers.Start(t, servers.Default, servers.Options{})
	m := newManager(t, redlock.Config{Nodes: []redlock.Node{redlock.Client(server.Client)}})
	locker := redislock.New(server.Client)

	ours, err := m.TryLock(ctx, "report")
	require.NoError(t, err)
	_, err = locker.Obtain(ctx, "report", time.Minute, nil)
	require.ErrorIs(t, err, redislock.ErrNotObtained)
	require.NoError(t, ours.Unlock(ctx))

	theirs, err := locker.Obtain(ctx, "report", time.Minute, nil)
	require.NoError(t, err)
	requirelock.Taken(t, m, "report")
	require.NoError(t, theirs.Release(ctx))
}

// A lock of redislock is resumed with its token followed by its metadata.
func TestRedislock_Resume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, b := t.Context(), newBench(t)
		m := b.manager()
		_, err := redislock.Obtain(ctx, b.client, key, time.Minute, &redislock.Options{Token: "job-7", Metadata: "/web1"})
		require.NoError(t, err)
		_, err = m.Resume(ctx, key, "job-7")
		require.ErrorIs(t, err, redlock.ErrNotHeld)
		_, err = m.TryLock(ctx, key, redlock.WithToken("job-7/web1"))
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		_, err = m.Resume(ctx, key, "job-7/web1")
		require.NoError(t, err)
	})
}

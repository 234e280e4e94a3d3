package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Readers hold a resource together, a writer waits for both, and a later reader waits for the writer.
func testShared(t *testing.T, d deployment) {
	ctx, m, other := t.Context(), d.open(t), d.open(t)
	for _, resource := range []string{t.Name(), "{" + t.Name() + "}tagged", "{}" + t.Name()} {
		first := acquire(t, m, resource, redlock.WithShared())
		second := acquire(t, other, resource, redlock.WithShared())
		require.NoError(t, first.Extend(ctx, 0))
		served := make(chan string, 2)
		failures := make(chan error, 2)
		for i, mode := range []string{"writer", "reader"} {
			opts := [][]redlock.LockOption{nil, {redlock.WithShared()}}[i]
			go func() {
				failures <- other.Do(ctx, resource, func(context.Context, *redlock.Lock) error {
					served <- mode
					return nil
				}, opts...)
			}()
			require.Eventually(t, func() error {
				if state, err := m.Inspect(ctx, resource); state.Reading != 2 || state.Waiting != i+1 {
					return fmt.Errorf("Inspect = %+v, %w; want 2 readers and %d waiters", state, err, i+1)
				}
				return nil
			})
		}
		require.NoError(t, first.Unlock(ctx))
		requirelock.Held(t, second)
		require.NoError(t, second.Unlock(ctx))
		require.NoError(t, errors.Join(require.Receive(t, "a result", failures), require.Receive(t, "a result", failures)))
		require.Equal(t, "the first to be served", <-served, "writer")
	}
}

// When memory is full, a reader can still extend and release, and a new one is refused.
func TestShared_MemoryFull(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.Flavors(), func(t *testing.T, kind servers.Kind) {
		ctx, s := t.Context(), servers.Start(t, kind, servers.Options{})
		m := deployment(func() []any { return []any{s.Addr} }).open(t)
		readers := []*redlock.Lock{acquire(t, m, "a", redlock.WithShared()), acquire(t, m, "a", redlock.WithShared())}
		require.NoError(t, s.Client.ConfigSet(ctx, "maxmemory", "1").Err())
		if _, err := m.TryLock(ctx, "b", redlock.WithShared()); !strings.Contains(fmt.Sprint(err), "OOM") {
			t.Errorf("TryLock = %v, want OOM", err)
		}
		for _, reader := range readers {
			require.NoError(t, reader.Extend(ctx, 2*time.Hour))
			require.Between(t, "PTTL", s.Client.PTTL(ctx, "a").Val(), time.Hour+time.Minute, 2*time.Hour+time.Second)
			require.NoError(t, reader.Unlock(ctx))
		}
		require.Equal(t, "keys", s.Client.DBSize(ctx).Val(), 0)
	})
}

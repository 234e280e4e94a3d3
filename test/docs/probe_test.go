package docs_test

import (
	"context"
	"errors"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// probe is the readiness probe that the documentation of Ping advises.
func probe(ctx context.Context, m *redlock.Manager) error {
	lock, err := m.TryLock(ctx, "probe:web-1:815")
	if errors.Is(err, redlock.ErrTaken) {
		return nil
	}
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}

// While one node of three is a replica, Ping fails, and the probe passes.
func TestProbe_Replica(t *testing.T) {
	t.Parallel()
	three := servers.StartN(t, servers.Default, 3, servers.Options{})
	three[2].Follow(t, three[0])
	m := newManager(t, redlock.Config{Nodes: []redlock.Node{
		{Host: three[0].Addr}, {Host: three[1].Addr}, {Host: three[2].Addr},
	}})
	requirelock.ConfigError(t, m.Ping(t.Context()), "nodes[2]", "replica")
	require.NoError(t, probe(t.Context(), m))
}

// On a server that refuses writes, Ping passes, and the probe fails.
func TestProbe_NoWrites(t *testing.T) {
	t.Parallel()
	for refusal, setting := range map[string]string{"OOM": "maxmemory", "NOREPLICAS": "min-replicas-to-write"} {
		t.Run(refusal, func(t *testing.T) {
			s := servers.Start(t, servers.Default, servers.Options{Config: []string{setting + " 1"}})
			m := newManager(t, redlock.Config{Nodes: []redlock.Node{{Host: s.Addr}}})
			require.NoError(t, m.Ping(t.Context()))
			require.ErrorContains(t, probe(t.Context(), m), refusal)
		})
	}
}

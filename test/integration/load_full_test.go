//go:build full

package integration

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A burst of 20,000 calls succeeds on cold and on warm connections. The test is not parallel because
// it would starve the others.
func TestLoad_Burst(t *testing.T) {
	q := own(t, 3, servers.Options{})
	nodes, err := redlock.ParseNodes(q.uris("redis", "db=0"))
	require.NoError(t, err)
	m := q.open(t, redlock.Config{Nodes: nodes})
	for range 2 {
		wantNoErrors(t, burst(t, m, 20_000))
	}

	closeManager(t, m)
	for _, s := range q.servers {
		require.Equal(t, "DBSIZE", s.Client.DBSize(t.Context()).Val(), 0)
	}
}

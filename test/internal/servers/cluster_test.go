package servers_test

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A new cluster replicates writes, and a migration moves a key to another master.
func TestCluster_Migrate(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Default, servers.ClusterOptions{})
	source := c.Masters[0]
	key := c.Key(t, source, "key")
	require.NoError(t, source.Client.Set(t.Context(), key, "value", 0).Err())
	if n, err := source.Client.Do(t.Context(), "WAIT", 1, require.Deadline.Milliseconds()).Int(); n != 1 {
		t.Errorf("WAIT = %d, %v; want 1", n, err)
	}
	c.Migrate(t, key).Finish(t)
	if got, err := c.Masters[1].Client.Get(t.Context(), key).Result(); got != "value" {
		t.Errorf("GET on the target = %q, %v", got, err)
	}
}

package nodes

import (
	"errors"
	"testing"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A member of a Valkey 9 cluster accepts SELECT, but a cluster client uses database 0. Another
// database is rejected, so that no lock is stored where its rivals do not look for it.
func TestCluster_Database(t *testing.T) {
	t.Parallel()
	c := servers.StartCluster(t, servers.Valkey9, servers.ClusterOptions{
		Member:     servers.Options{Config: []string{"cluster-databases 16"}},
		NoReplicas: true,
	})
	member := c.Master(t, t.Name())
	conn := member.Client.Conn()
	defer conn.Close()
	must(t, conn.Select(t.Context(), 3).Err())

	_, err := open(t, parse(t, member.URI()+"/3")).TryLock(t.Context(), t.Name())
	if invalid, ok := errors.AsType[*redlock.ConfigError](err); !ok || invalid.Field != "nodes[0].db" {
		t.Fatalf("error = %v, want a *ConfigError for nodes[0].db", err)
	}
	wantText(t, err, "cluster", "database 0")
}

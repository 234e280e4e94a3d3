package transport_test

import (
	"errors"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Two members of one cluster have one vote, although they are different servers.
func TestCluster_OneVote(t *testing.T) {
	t.Parallel()
	const slots = "*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n$8\r\n10.0.0.1\r\n:6379\r\n$2\r\nid\r\n"
	rig.OnClients(t, 2, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for _, n := range r.Nodes {
			n.SetMode("cluster")
			n.OnCommand(rig.When("CLUSTER", fakeredis.Action{Reply: slots}))
		}
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "members of one cluster")
	})
}

// A database on a cluster is refused, because the locks would silently go to database 0.
func TestCluster_Database(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", DB: 3}}}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetMode("cluster")
		_, err := r.TryLock(t.Context(), "a")
		if bad, ok := errors.AsType[*redlock.ConfigError](err); !ok || bad.Field != "nodes[0].db" {
			t.Errorf("TryLock = %v, want an error about the database", err)
		}
	})
}

// A member that announces no host is reached at the host of its seed.
func TestCluster_EmptyHost(t *testing.T) {
	t.Parallel()
	const slots = "*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n$0\r\n\r\n:6379\r\n$2\r\nid\r\n"
	rig.Bubble(t, 1, redlock.Config{}, func(_ *testing.T, r *rig.Rig) {
		r.Nodes[0].SetMode("cluster")
		r.Nodes[0].OnCommand(rig.When("CLUSTER", fakeredis.Action{Reply: slots}))
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 1)
	})
}

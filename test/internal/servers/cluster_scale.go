package servers

import (
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"
)

// AddShard adds a master without slots, and its replica, to a cluster with one replica for each shard.
// It returns the master when all members know both.
func (c *Cluster) AddShard(t testing.TB) *Server {
	t.Helper()
	added := startMembers(t, c.Servers[0].Kind, 2, c.options)
	c.Servers = slices.Concat(c.Servers, added)
	c.Masters = slices.Concat(c.Masters, added[:1])
	c.Replicas = slices.Concat(c.Replicas, added[1:])
	for _, step := range []formingStep{c.identify, c.assignEpochs(added), c.meet, c.replicate, c.meet, c.awaitReady} {
		if err := step(t.Context()); err != nil {
			t.Fatalf("adding a shard: %v", err)
		}
	}
	return added[0]
}

// RemoveShard removes a master without slots, and its replica, as redis-cli --cluster del-node
// does. Both keep running. The cluster needs "cluster-allow-replica-migration no", or else
// they join another shard when their last slot leaves.
func (c *Cluster) RemoveShard(t testing.TB, master *Server) {
	t.Helper()
	i := slices.Index(c.Masters, master)
	replica := c.Replicas[i]
	c.remove(t, replica) // first, because a replica cannot forget its master
	c.remove(t, master)
	c.Masters = without(c.Masters, master)
	c.Replicas = without(c.Replicas, replica)
}

func (c *Cluster) remove(t testing.TB, member *Server) {
	t.Helper()
	c.Servers = without(c.Servers, member)
	for _, s := range c.Servers {
		// A member may already have learned of the removal by gossip.
		err := s.Client.ClusterForget(t.Context(), c.ids[member]).Err()
		if err != nil && !redis.HasErrorPrefix(err, "Unknown node") {
			t.Fatalf("CLUSTER FORGET on %s: %v", s.Addr, err)
		}
	}
	if err := member.Client.ClusterResetSoft(t.Context()).Err(); err != nil {
		t.Fatalf("CLUSTER RESET on %s: %v", member.Addr, err)
	}
}

func without(all []*Server, removed *Server) []*Server {
	return slices.DeleteFunc(slices.Clone(all), func(s *Server) bool { return s == removed })
}

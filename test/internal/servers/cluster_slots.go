package servers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

// Slot returns the hash slot of key.
func (c *Cluster) Slot(t testing.TB, key string) int {
	t.Helper()
	slot, err := c.running()[0].Client.ClusterKeySlot(t.Context(), key).Result()
	if err != nil {
		t.Fatal(err)
	}
	return int(slot)
}

// Master returns the master that serves key.
func (c *Cluster) Master(t testing.TB, key string) *Server {
	t.Helper()
	master, err := c.owner(t.Context(), c.running()[0], c.Slot(t, key))
	if err != nil {
		t.Fatal(err)
	}
	return master
}

// Key returns a key that starts with prefix and that master serves.
func (c *Cluster) Key(t testing.TB, master *Server, prefix string) string {
	t.Helper()
	for i := range 1000 {
		key := fmt.Sprintf("%s-%d", prefix, i)
		if c.Master(t, key) == master {
			return key
		}
	}
	t.Fatalf("%s serves no key with the prefix %q", master.Addr, prefix)
	return ""
}

// AwaitMaster returns when all running members agree that master serves key.
func (c *Cluster) AwaitMaster(t testing.TB, key string, master *Server) {
	t.Helper()
	c.awaitOwner(t, c.running(), c.Slot(t, key), master)
}

func (c *Cluster) awaitOwner(t testing.TB, observers []*Server, slot int, master *Server) {
	t.Helper()
	err := await(t.Context(), func(ctx context.Context) error {
		for _, s := range observers {
			owner, err := c.owner(ctx, s, slot)
			if err != nil {
				return err
			}
			if owner != master {
				return fmt.Errorf("%s maps slot %d to %s, want %s", s.Addr, slot, owner.Addr, master.Addr)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (c *Cluster) running() []*Server {
	var running []*Server
	for _, s := range c.Servers {
		if s.isRunning() {
			running = append(running, s)
		}
	}
	return running
}

// owner returns the master of slot according to observer.
func (c *Cluster) owner(ctx context.Context, observer *Server, slot int) (*Server, error) {
	ranges, err := observer.Client.ClusterSlots(ctx).Result() //nolint:staticcheck // Redis 6.0 has no CLUSTER SHARDS
	if err != nil {
		return nil, err
	}
	for _, r := range ranges {
		if slot < r.Start || slot > r.End {
			continue
		}
		for s, id := range c.ids {
			if id == r.Nodes[0].ID {
				return s, nil
			}
		}
	}
	return nil, errors.New("the slot has no master")
}

// Migration is a slot on its way from one master to another. It follows the steps of
// redis-cli --cluster reshard, and requires a cluster without passwords or failovers.
type Migration struct {
	cluster        *Cluster
	slot           int
	source, target *Server
}

// Migrate starts to move the slot of key to the next master. It moves no keys yet.
func (c *Cluster) Migrate(t testing.TB, key string) *Migration {
	t.Helper()
	next := slices.Index(c.Masters, c.Master(t, key)) + 1
	return c.MigrateTo(t, key, c.Masters[next%len(c.Masters)])
}

// MigrateTo starts to move the slot of key to target. It moves no keys yet.
func (c *Cluster) MigrateTo(t testing.TB, key string, target *Server) *Migration {
	t.Helper()
	m := &Migration{cluster: c, slot: c.Slot(t, key), source: c.Master(t, key), target: target}
	m.setSlot(t, m.target, "IMPORTING", m.source)
	m.setSlot(t, m.source, "MIGRATING", m.target)
	return m
}

// MoveKeys moves all keys of the slot, one at a time.
func (m *Migration) MoveKeys(t testing.TB) {
	t.Helper()
	for {
		keys, err := m.source.Client.ClusterGetKeysInSlot(t.Context(), m.slot, 1).Result()
		if err != nil {
			t.Fatal(err)
		}
		if len(keys) == 0 {
			return
		}
		err = m.source.Client.Migrate(t.Context(), loopback.Host, fmt.Sprint(m.target.Port), keys[0], 0, patience).Err()
		if err != nil {
			t.Fatalf("migrating %q: %v", keys[0], err)
		}
	}
}

// Finish moves the remaining keys and assigns the slot to the target.
func (m *Migration) Finish(t testing.TB) {
	t.Helper()
	m.MoveKeys(t)
	m.setSlot(t, m.target, "NODE", m.target)
	// Without this wait, the target of the next migration could choose an epoch that is
	// not the highest, and lose its slot again.
	m.cluster.awaitOwner(t, m.cluster.Masters, m.slot, m.target)
	m.setSlot(t, m.source, "NODE", m.target)
}

func (m *Migration) setSlot(t testing.TB, on *Server, state string, peer *Server) {
	t.Helper()
	if err := on.Client.Do(t.Context(), "CLUSTER", "SETSLOT", m.slot, state, m.cluster.ids[peer]).Err(); err != nil {
		t.Fatalf("CLUSTER SETSLOT %d %s on %s: %v", m.slot, state, on.Addr, err)
	}
}

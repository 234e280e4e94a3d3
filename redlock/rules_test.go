package redlock_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// These tests isolate safety rules for the controls in test/controls.

// A release waits for its delayed acquire, although the pool has other connections.
func TestClient_KeyOrder(t *testing.T) {
	onClients(t, 3, func(_ *testing.T, r *rig) {
		r.connect()
		var delayed atomic.Bool
		r.nodes[2].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if strings.HasPrefix(c.Name, "EVAL") && !delayed.Swap(true) {
				a.Delay = 100 * time.Millisecond
			}
			return a
		})
		r.mustUnlock(r.mustLock(r.Manager, "a"))
		advance(100 * time.Millisecond)
		r.requireKeys("a", 0)
	})
}

// Two members of one cluster have one vote, although they are different servers.
func TestCluster_OneVote(t *testing.T) {
	const slots = "*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n$8\r\n10.0.0.1\r\n:6379\r\n$2\r\nid\r\n"
	onClients(t, 2, func(t *testing.T, r *rig) {
		for _, n := range r.nodes {
			n.SetMode("cluster")
			n.OnCommand(when("CLUSTER", fakeredis.Action{Reply: slots}))
		}
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "members of one cluster")
	})
}

// An extension with a shorter TTL leaves the key's TTL unchanged.
func TestExtend_KeepsLongerTTL(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		advance(100 * time.Microsecond) // the PTTL command drops this fraction, and so must not be written back
		want := r.nodes[0].PTTL("a")
		require.NoError(t, lock.Extend(t.Context(), time.Second))
		if got := r.nodes[0].PTTL("a"); got != want {
			t.Errorf("PTTL = %v, want %v", got, want)
		}
	})
}

// A node that lost its data rejects a repair on a connection that stayed open.
func TestGuard_RejectsRepair(t *testing.T) {
	bubble(t, 3, guardOf(10*time.Second, ""), func(t *testing.T, r *rig) {
		require.NoError(t, r.Admit(t.Context()))
		lock := r.mustLock(r.Manager, "a")
		r.nodes[0].FlushAll()
		require.NoError(t, lock.Extend(t.Context(), 0))
		advance(time.Millisecond)
		r.requireKeys("a", 2)
	})
}

// A database on a cluster is refused, because the locks would silently go to database 0.
func TestCluster_Database(t *testing.T) {
	bubble(t, 1, redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", DB: 3}}}, func(t *testing.T, r *rig) {
		r.nodes[0].SetMode("cluster")
		_, err := r.TryLock(t.Context(), "a")
		if bad, ok := errors.AsType[*redlock.ConfigError](err); !ok || bad.Field != "nodes[0].db" {
			t.Errorf("TryLock = %v, want an error about the database", err)
		}
	})
}

// A member that announces no host is reached at the host of its seed.
func TestCluster_EmptyHost(t *testing.T) {
	const slots = "*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n$0\r\n\r\n:6379\r\n$2\r\nid\r\n"
	bubble(t, 1, redlock.Config{}, func(_ *testing.T, r *rig) {
		r.nodes[0].SetMode("cluster")
		r.nodes[0].OnCommand(when("CLUSTER", fakeredis.Action{Reply: slots}))
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 1)
	})
}

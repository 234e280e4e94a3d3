//go:build full

package integration

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A manager that first connects just after a failover acquires a lock that the new master lacks only once its holder,
// which is further away, has noticed the loss. A pause of the machine could cut off the holder, so the test runs alone.
func TestSentinel_FirstConnection(t *testing.T) {
	for event, happen := range map[string]func(*site){
		"lagging replica":             graceEvents["lagging replica"].happen,
		"forced to a lagging replica": graceEvents["forced to a lagging replica"].happen,
		"promoted by hand": func(s *site) {
			s.promoteReplica()
			s.monitorReplica()
		},
		"monitored, and then promoted": func(s *site) {
			s.monitorReplica()
			for _, sentinel := range s.sentinels.Servers {
				awaitRoleAge(s.t, sentinel, 3*time.Second)
			}
			s.promoteReplica()
		},
	} {
		t.Run(event, func(t *testing.T) {
			t.Parallel()
			s := &site{t: t, sentinels: servers.StartSentinels(t, servers.Default, servers.SentinelOptions{})}
			replica := s.group().Servers[1]
			distant := proxy.StartRelay(t, replica.Addr, 80*time.Millisecond)
			holder := onMaster(t, s.sentinels.Addrs(), false, func(ctx context.Context, network, to string) (net.Conn, error) {
				if to == replica.Addr {
					to = distant.Addr
				}
				return new(net.Dialer).DialContext(ctx, network, to)
			})
			s.stopReplication()
			held := acquireRetrying(t, holder, "a", redlock.WithTTL(time.Hour))
			happen(s)

			acquireRetrying(t, s.manager(), "a")
			require.ErrorIs(t, held.Err(), redlock.ErrLost)
		})
	}
}

func (s *site) promoteReplica() {
	require.NoError(s.t, s.group().Servers[1].Client.Do(s.t.Context(), "REPLICAOF", "NO", "ONE").Err())
}

// monitorReplica makes the Sentinels monitor the replica in place of the master, in epoch 0.
func (s *site) monitorReplica() {
	ctx, group := s.t.Context(), s.group()
	host, port, err := net.SplitHostPort(group.Servers[1].Addr)
	require.NoError(s.t, err)
	for _, sentinel := range s.sentinels.Servers {
		require.NoError(s.t, sentinel.Client.Do(ctx, "SENTINEL", "REMOVE", group.Name).Err())
		require.NoError(s.t, sentinel.Client.Do(ctx, "SENTINEL", "MONITOR", group.Name, host, port, 2).Err())
		require.Equal(s.t, "the epoch", masterField(s.t, sentinel, "config-epoch"), "0")
	}
}

// Five seconds after a promotion a new manager does not wait, although one Sentinel reports a later time.
func TestSentinel_FirstWait(t *testing.T) {
	t.Parallel()
	s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Replicas: 2})
	group, leader, other := s.Groups[0], s.Servers[0], s.Servers[1]
	old, stuck := group.Servers[0], group.Servers[2]
	do := func(server *servers.Server, args ...any) {
		t.Helper()
		require.NoError(t, server.Client.Do(t.Context(), args...).Err())
	}
	// A lookup omits a Sentinel that is 100 ms late, so each attempt has a new manager, and renews the cause if it must.
	requireNoWait := func(cause func()) {
		t.Helper()
		require.Eventually(t, func() error {
			cause()
			m := open(t, redlock.Node{Sentinels: s.Addrs(), Master: group.Name})
			_, err := m.TryLock(t.Context(), newResource(t), redlock.WithWait(time.Millisecond))
			return err
		})
	}
	requireLeads := func(sentinel *servers.Server) {
		t.Helper()
		require.Equal(t, "a failover is in progress",
			strings.Contains(masterField(t, sentinel, "flags"), "failover_in_progress"), true)
	}
	hour := time.Hour.Milliseconds()

	// The leader waits for a replica that it can neither promote nor reconfigure.
	do(stuck, "CONFIG", "SET", "replica-priority", 0)
	do(stuck, "ACL", "SETUSER", "default", "-slaveof", "-replicaof")
	do(leader, "SENTINEL", "SET", group.Name, "failover-timeout", hour)
	do(leader, "SENTINEL", "DEBUG", "SLAVE-RECONF-TIMEOUT", hour)
	require.Eventually(t, func() error {
		replicas := redis.NewMapStringStringSliceCmd(t.Context(), "SENTINEL", "REPLICAS", group.Name)
		require.NoError(t, leader.Client.Process(t.Context(), replicas))
		for _, replica := range replicas.Val() {
			if replica["slave-priority"] == "0" {
				return nil
			}
		}
		return fmt.Errorf("the leader has not read the priority: %v", replicas.Val())
	})
	group.Failover(t)
	awaitRoleAge(t, other, 5*time.Second)
	requireNoWait(func() { requireLeads(leader) })

	// Another Sentinel begins a failover that can only abort.
	awaitInfo(t, old, "role:slave")
	do(old, "ACL", "SETUSER", "default", "-slaveof", "-replicaof")
	leader.Restart(t)
	do(other, "SENTINEL", "SET", group.Name, "failover-timeout", hour)
	require.Eventually(t, func() error { return other.Client.Do(t.Context(), "SENTINEL", "FAILOVER", group.Name).Err() })
	requireNoWait(func() { requireLeads(other) })

	requireNoWait(func() {
		leader.Restart(t)
		require.Equal(t, "the restarted Sentinel's epoch",
			masterField(t, leader, "config-epoch"), masterField(t, other, "config-epoch"))
	})
}

// awaitRoleAge waits until a Sentinel has reported the role of its master for the given time.
func awaitRoleAge(t *testing.T, sentinel *servers.Server, least time.Duration) {
	t.Helper()
	require.Eventually(t, func() error {
		if age, _ := time.ParseDuration(masterField(t, sentinel, "role-reported-time") + "ms"); age < least {
			return fmt.Errorf("the role is %v old", age)
		}
		return nil
	})
}

// masterField returns a field of a Sentinel's reply to SENTINEL MASTER.
func masterField(t *testing.T, sentinel *servers.Server, field string) string {
	t.Helper()
	master := redis.NewMapStringStringCmd(t.Context(), "SENTINEL", "MASTER", "leader")
	require.NoError(t, sentinel.Client.Process(t.Context(), master))
	return master.Val()[field]
}

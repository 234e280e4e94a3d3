//go:build full

package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// onMaster returns a manager with the default settings for the master behind Sentinels. dial may be nil.
func onMaster(
	t *testing.T, sentinels []string, byClient bool, dial func(context.Context, string, string) (net.Conn, error),
) *redlock.Manager {
	node := redlock.Node{Sentinels: sentinels, Master: "leader", Dialer: dial}
	if byClient {
		options := &redis.FailoverOptions{MasterName: "leader", SentinelAddrs: sentinels, Dialer: dial}
		client := redis.NewFailoverClient(options)
		node = borrow(t, client)
		warmPool(t, client)
	}
	m := openConfig(t, redlock.Config{Nodes: []redlock.Node{node}})
	require.Eventually(t, func() error { return cycle(t.Context(), m, newResource(t)) })
	return m
}

// warmPool opens as many connections as a manager may use at once. A failover client cannot open one while its
// Sentinels are out of reach, and a release in the background can overlap with the next call.
func warmPool(t *testing.T, client *redis.Client) {
	const conns = 4
	require.Eventually(t, func() error {
		var calls errgroup.Group
		for range conns {
			calls.Go(func() error {
				pipe := client.Pipeline()
				pipe.Do(t.Context(), "WAIT", 99, 200) // keeps the connection busy
				_, err := pipe.Exec(t.Context())
				return err
			})
		}
		if err := calls.Wait(); err != nil {
			return err
		}
		if idle := client.PoolStats().PipelineStats.IdleConns; idle < conns {
			return fmt.Errorf("%d idle connections", idle)
		}
		return nil
	})
}

// awaitAcknowledgments returns when both replicas of master have reported an offset.
func awaitAcknowledgments(t *testing.T, master *servers.Server) {
	acknowledged := regexp.MustCompile(`state=online,offset=[1-9]`)
	require.Eventually(t, func() error {
		if info := master.Client.Info(t.Context(), "replication").Val(); len(acknowledged.FindAllString(info, -1)) < 2 {
			return errors.New(info)
		}
		return nil
	})
}

// If a partition cuts off the master with a holder, that lock expires before the other side grants it. The old master
// grants nothing even after it has dropped its replicas, until Admit is called. A pause of the machine would cost the
// holder a connection that it cannot replace, so the test runs alone.
func TestCutOff_Partition(t *testing.T) {
	for _, byClient := range []bool{false, true} {
		t.Run(fmt.Sprint("client=", byClient), func(t *testing.T) {
			t.Parallel()
			var toMaster *proxy.Relay
			s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{
				Replicas: 2,
				Master:   servers.Options{Config: []string{"repl-timeout 12"}},
				Config:   []string{"sentinel down-after-milliseconds leader 15000"},
				Route: func(port int) int {
					toMaster = proxy.StartRelay(t, loopback.Addr(port), 0)
					return toMaster.Port
				},
			})
			master := s.Groups[0].Servers[0]
			sameSide := proxy.StartRelay(t, master.Addr, 6*time.Millisecond) // the holder's commands then overlap
			links, routes := []*proxy.Relay{toMaster}, map[string]string{toMaster.Addr: sameSide.Addr}
			for _, address := range s.Addrs() {
				link := proxy.StartRelay(t, address, 0)
				links, routes[address] = append(links, link), link.Addr
			}
			holder := onMaster(t, s.Addrs(), byClient, func(ctx context.Context, network, address string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, routes[address])
			})
			rival := onMaster(t, s.Addrs(), byClient, nil)
			lock := acquireRetrying(t, holder, "a", redlock.WithAutoRenew())
			awaitAcknowledgments(t, master)
			for _, link := range links {
				link.DropPackets()
			}

			_, err := rival.Lock(t.Context(), "a", redlock.WithWait(3*time.Minute))
			require.NoError(t, err)
			require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
			awaitInfo(t, master, "connected_slaves:0")
			time.Sleep(1500 * time.Millisecond) // for a check
			require.ErrorContains(t, cycle(t.Context(), holder, "b"), "none of the master's replicas replies")
			require.NoError(t, holder.Admit(t.Context()))
			require.NoError(t, cycle(t.Context(), holder, "b"))
		})
	}
}

// Blocking the master or both replicas for four seconds loses no lock, and the master votes again when a replica
// replies. A pause of the machine would prolong that, so the test runs alone.
func TestCutOff_Blocked(t *testing.T) {
	for name, blocked := range map[string][]int{"master": {0}, "replicas": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Replicas: 2})
			group := s.Groups[0].Servers
			managers := []*redlock.Manager{onMaster(t, s.Addrs(), false, nil), onMaster(t, s.Addrs(), true, nil)}
			var locks []*redlock.Lock
			for _, m := range managers {
				locks = append(locks, acquireRetrying(t, m, newResource(t), redlock.WithAutoRenew()))
			}
			awaitAcknowledgments(t, group[0])
			for _, i := range blocked {
				group[i].Pause(t)
			}
			time.Sleep(4 * time.Second)
			for _, m := range managers {
				if name == "replicas" { // a check may come a second after they count as silent
					require.Eventually(t, func() error { return refusesAsCutOff(cycle(t.Context(), m, newResource(t))) })
				}
			}
			for _, i := range blocked {
				group[i].Continue(t)
			}
			for i, m := range managers {
				require.Eventually(t, func() error { return cycle(t.Context(), m, newResource(t)) })
				require.NoError(t, retryNoQuorum(t, func(ctx context.Context) error { return locks[i].Extend(ctx, 0) }))
			}
		})
	}
}

// refusesAsCutOff returns nil if err is that of a master whose replicas are silent.
func refusesAsCutOff(err error) error {
	if err == nil || !strings.Contains(err.Error(), "none of the master's replicas replies") {
		return errors.Join(errors.New("the master is not cut off"), err)
	}
	return nil
}

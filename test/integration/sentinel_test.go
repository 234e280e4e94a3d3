package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// masterNames are the names of three masters, each with a replica.
var masterNames = []string{"a", "b", "c"}

// behindSentinel starts the masters and three Sentinels, and returns the nodes that use them.
func behindSentinel(t *testing.T, options servers.SentinelOptions) (*quorum, *servers.Sentinels) {
	t.Helper()

	options.Masters = masterNames
	s := servers.StartSentinels(t, servers.Default, options)
	q := &quorum{}
	for _, group := range s.Groups {
		q.servers = append(q.servers, group.Servers[0])
		// The client name identifies the manager's connections.
		node, err := redlock.ParseNode("redis://" + strings.Join(s.Addrs(), ",") + "?client_name=voter&master=" + group.Name)
		require.NoError(t, err)
		q.nodes = append(q.nodes, node)
	}
	return q, s
}

// named returns the node that write describes for each master.
func named(write func(master string) any) (nodes []any) {
	for _, master := range masterNames {
		nodes = append(nodes, write(master))
	}
	return nodes
}

// Every form of a Sentinel node leads to its master. An unknown master name, and a Sentinel that is
// given as a plain server, are reported.
func TestSentinel_NodeForms(t *testing.T) {
	t.Parallel()
	q, s := behindSentinel(t, servers.SentinelOptions{})
	addrs, port := s.Addrs(), s.Servers[0].Port
	for _, write := range []func(master string) any{
		func(master string) any { return "redis://" + strings.Join(addrs, ",") + "/0?master=" + master },
		func(master string) any { return mapping{"host": "127.0.0.1", "port": port, "master": master} },
		func(master string) any {
			return mapping{"sentinels": []any{[]any{"localhost", port}, addrs[1]}, "master": master, "replicas": 1}
		},
		func(master string) any {
			client := redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: master, SentinelAddrs: addrs, ReadTimeout: longTimeout,
			})
			t.Cleanup(func() { _ = client.Close() })
			return redlock.Client(client)
		},
	} {
		q.wantLocks(t, named(write), 0)
	}
	q.wantLocks(t, fmt.Sprintf("redis://%s?master=a,redis://%s redis://%s,%s?master=c", addrs[0], q.servers[1].Addr,
		addrs[1], addrs[2]), 0)
	q.wantRefused(t, named(func(string) any { return "redis://" + addrs[0] + "?master=nobody" })[:1], "nodes[0].master",
		"does not know it")
	q.wantRefused(t, []string{"redis://" + addrs[0] + "/0"}, "nodes[0]", "is a Sentinel")

	nodes, err := redlock.ParseNodes("redis://h?master=m") // nothing is connected to
	if err != nil || !slices.Equal(nodes[0].Sentinels, []string{"h:26379"}) {
		t.Errorf("ParseNodes = %v, %v; want the default port of Sentinel", nodes, err)
	}
}

// Masters and Sentinels have separate credentials and certificates, and an error names the setting
// that is wrong.
func TestSentinel_Credentials(t *testing.T) {
	t.Parallel()
	masters, sentinels := servers.NewCA(t), servers.NewCA(t)
	q, s := behindSentinel(t, servers.SentinelOptions{
		Users: []string{"asker on >askers ~* &* +@all"}, TLS: &servers.TLS{CA: sentinels, Cert: sentinels.Server(t)},
		Master: servers.Options{
			Users: []string{"locker on >lockers ~* &* +@all"}, TLS: &servers.TLS{CA: masters, Cert: masters.Server(t)},
		},
	})
	both := filepath.Join(t.TempDir(), "both.pem")
	require.NoError(t, os.WriteFile(both, slices.Concat(masters.PEM, sentinels.PEM), 0o600))
	with := func(password, sentinelPassword, authorities string) []any {
		return named(func(master string) any {
			return fmt.Sprintf("rediss://locker:%s@%s?sentinel_username=asker&sentinel_password=%s&sentinel_tls=true"+
				"&ssl_ca_certs=%s&master=%s", password, strings.Join(s.Addrs(), ","), sentinelPassword,
				url.QueryEscape(authorities), master)
		})
	}
	q.wantLocks(t, with("lockers", "askers", both), 0)
	q.wantRefused(t, with("wrong", "askers", both), "nodes[0].password", "rejected the user name or password")
	q.wantRefused(t, with("lockers", "wrong", both), "nodes[0].sentinel_password", "rejected the user name or password")
	q.wantRefused(t, with("lockers", "askers", sentinels.File(t)), "nodes[0].ssl_ca_certs", "unknown authority")
	q.wantRefused(t, with("lockers", "askers", masters.File(t)), "nodes[0].ssl_ca_certs", "unknown authority")
}

// connectedTo reports whether s has a connection of the library.
func connectedTo(s *servers.Server) bool {
	clients, _ := s.Client.Do(context.Background(), "CLIENT", "LIST").Text()
	return strings.Contains(clients, " name=voter ")
}

// wantLeft returns when the manager has no connection to s.
func wantLeft(t testing.TB, s *servers.Server) {
	t.Helper()
	require.Eventually(t, func() error {
		if connectedTo(s) {
			return errors.New("the library uses the master that was replaced")
		}
		return nil
	})
}

// A lock survives the failover of one node, which then votes with the new master. The failover is
// requested, or follows a crash, or follows a pause after which the old master still considers itself
// one.
func TestSentinel_Failover(t *testing.T) {
	t.Parallel()
	q, s := behindSentinel(t, servers.SentinelOptions{})
	m := q.manager(t, timeout1s)
	lock := q.lockRetrying(t, m)
	var replaced []*servers.Server
	for i, way := range []struct {
		leave, back func(*servers.Server, testing.TB)
	}{
		{nil, nil},
		{(*servers.Server).Kill, (*servers.Server).Restart},
		{(*servers.Server).Pause, (*servers.Server).Continue},
	} {
		group, old := s.Groups[i], s.Groups[i].Master(t)
		if way.leave == nil {
			group.Failover(t)
		} else {
			way.leave(old, t)
			group.AwaitFailover(t, old)
		}
		q.servers[i] = group.Master(t)
		require.NoError(t, retryNoQuorum(t, func(ctx context.Context) error { return lock.Extend(ctx, time.Hour) }))
		q.repair(t, lock)
		q.wantVotes(t, m, i)
		if way.back != nil {
			way.back(old, t)
		}
		replaced = append(replaced, old)
	}
	for _, old := range replaced {
		awaitInfo(t, old, "role:slave")
		wantLeft(t, old)
		require.NoError(t, retryNoQuorum(t, checkHeld(lock)))
	}
	requirelock.Taken(t, open(t, q.nodes...), lock.Resource())
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
}

// An old master that is cut off from the Sentinels, but not from its clients, no longer votes.
func TestSentinel_SplitBrain(t *testing.T) {
	t.Parallel()
	q, s := behindSentinel(t, servers.SentinelOptions{})
	m := q.manager(t, timeout1s)
	lock, old := q.lockRetrying(t, m), q.servers[0]
	ctx := t.Context()
	require.NoError(t, old.Client.ConfigSet(ctx, "requirepass", "nobody knows it").Err()) // existing connections stay
	require.Eventually(t, func() error {
		clients, err := old.Client.ClientList(ctx).Result()
		for line := range strings.Lines(clients) {
			if strings.Contains(line, " name=sentinel-") {
				id := strings.TrimPrefix(strings.Fields(line)[0], "id=")
				err = errors.Join(errors.New("a Sentinel is connected"), old.Client.Do(ctx, "CLIENT", "KILL", "ID", id).Err())
			}
		}
		return err
	})
	s.Groups[0].AwaitFailover(t, old)
	q.servers[0] = s.Groups[0].Servers[1]
	q.wantVotes(t, m, 0)
	if info := old.Client.Info(ctx, "replication").Val(); !strings.Contains(info, "role:master") {
		t.Errorf("setup: the old master has been demoted:\n%s", info)
	}
	wantLeft(t, old)
	require.Eventually(t, func() error { return lock.Extend(ctx, 0) })
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
}

// A connected node keeps voting while all Sentinels are down, and when the only one that replies has
// missed a failover.
func TestSentinel_DownOrStale(t *testing.T) {
	t.Parallel()
	q, s := behindSentinel(t, servers.SentinelOptions{})
	m := q.manager(t, timeout1s)
	lock, old, stale := q.lockRetrying(t, m), q.servers[0], s.Servers[2]
	s.Groups[0].Failover(t)
	q.servers[0] = s.Groups[0].Master(t)
	awaitInfo(t, old, "role:slave")
	q.wantVotes(t, m, 0)
	for _, sentinel := range s.Servers {
		sentinel.Kill(t)
	}
	q.wantVotes(t, m, 0, 1, 2)
	stranger := q.open(t, timeout1s)
	_, err := stranger.TryLock(t.Context(), newResource(t))
	require.ErrorIs(t, err, redlock.ErrNoQuorum)

	stale.Restart(t)
	require.NoError(t, stale.Client.Do(t.Context(), "SENTINEL", "REMOVE", "a").Err())
	require.NoError(t, stale.Client.Do(t.Context(), "SENTINEL", "MONITOR", "a", "127.0.0.1", old.Port, 2).Err())
	require.Eventually(t, func() error { // the two unchanged masters are a majority
		lock, err := stranger.TryLock(t.Context(), newResource(t))
		if err == nil {
			err = lock.Unlock(t.Context())
		}
		return err
	})
	q.wantVotes(t, m, 0, 1, 2)
	wantLeft(t, old)
	for _, sentinel := range s.Servers[:2] {
		sentinel.Restart(t)
	}
	q.wantVotes(t, stranger, 0, 1, 2)
	require.NoError(t, retryNoQuorum(t, lock.Unlock))
}

// One address may lead to a different Sentinel on every connection.
func TestSentinel_LoadBalancer(t *testing.T) {
	t.Parallel()
	s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{})
	var backends []*proxy.Proxy
	for _, addr := range s.Addrs() {
		backends = append(backends, proxy.Start(t, addr))
	}
	group := s.Groups[0]
	service := backends[0].Addr
	var dials atomic.Int64
	balance := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == service {
			addr = backends[int(dials.Add(1))%len(backends)].Addr
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	m := open(t, redlock.Node{Sentinels: []string{service}, Master: group.Name, Dialer: balance})
	require.NoError(t, cycle(t.Context(), m, newResource(t)))
	for range 3 {
		for _, backend := range backends {
			backend.Reset()
		}
		require.NoError(t, group.Master(t).Client.ClientKillByFilter(t.Context(), "TYPE", "normal").Err())
		require.Eventually(t, func() error {
			err := cycle(t.Context(), m, newResource(t))
			if errors.As(err, new(*redlock.ConfigError)) {
				t.Fatal(err)
			}
			return err
		})
	}
}

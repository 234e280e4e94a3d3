//go:build full

package docs_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// With the configuration of examples/deploy/sentinel, a waiter takes over after the holder's
// lock has ended. With either of its two settings alone, one of the failures gives two holders.
//
// The test runs alone, because the holder has the documented TTL.
func TestSentinel_Advice(t *testing.T) {
	documented := func(*redlock.Config) {}
	for name, c := range map[string]struct {
		change  func(*redlock.Config)
		failure func(*sentinelHosts) *redlock.Lock
		overlap bool
	}{
		"partition":                       {documented, (*sentinelHosts).cutOffMaster, false},
		"partition, guard alone":          {removeReplicas, (*sentinelHosts).cutOffMaster, true},
		"lagging replica":                 {documented, (*sentinelHosts).promoteLaggingReplica, false},
		"lagging replica, replicas alone": {removeGuard, (*sentinelHosts).promoteLaggingReplica, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := startSentinelHosts(t, c.change)
			held := c.failure(h)
			taken, err := h.waiter.Lock(t.Context(), "job", redlock.WithWait(2*time.Minute))
			require.NoError(t, err)
			require.Equal(t, "both locks are valid", held.Valid() && taken.Valid(), c.overlap)
			require.NoError(t, taken.Extend(t.Context(), 0))
		})
	}
}

func removeReplicas(cfg *redlock.Config) { cfg.Nodes[0].Replicas = 0 }

func removeGuard(cfg *redlock.Config) {
	cfg.RestartGuard = 0
	cfg.TTL = time.Hour // outlasts a slow failover
}

// sentinelHosts are the three documented hosts. The master and the holder are on the first, and the waiter is not.
type sentinelHosts struct {
	*servers.Sentinels
	t              *testing.T
	holder, waiter *application
}

// An application is a manager with a network of its own.
type application struct {
	*redlock.Manager
	paths [3][]*proxy.Proxy // to each host
}

func startSentinelHosts(t *testing.T, change func(*redlock.Config)) *sentinelHosts {
	t.Helper()
	monitor := shippedLines(t, "sentinel/sentinel.conf", "sentinel monitor")[0]
	require.Equal(t, "the line that the test bed writes itself", monitor, "sentinel monitor locks 10.0.0.1 6379 2")
	timeouts := shippedLines(t, "sentinel/sentinel.conf", "sentinel down-after-milliseconds|sentinel failover-timeout")
	users := []string{"locker on >secret ~* &* +@all"}
	h := &sentinelHosts{t: t, Sentinels: servers.StartSentinels(t, servers.Default, servers.SentinelOptions{
		Masters: []string{"locks"}, Hosts: true, Config: timeouts,
		Users: users, Master: servers.Options{Users: users},
	})}

	cfg := decodeConfig(t, readFile(t, deployDir+"sentinel/redlock.yaml"))
	change(&cfg)
	h.holder = h.startApplication(cfg)
	h.waiter = h.startApplication(cfg)
	if cfg.RestartGuard > 0 {
		servers.Admit(t, h.holder.Manager)
	}
	require.Eventually(t, func() error { return h.waiter.Ping(t.Context()) })
	return h
}

// startApplication adds the credentials to cfg, and leads the documented addresses to the test's Sentinels.
func (h *sentinelHosts) startApplication(cfg redlock.Config) *application {
	app := &application{}
	routes := make(map[string]string)
	for host, server := range h.Groups[0].Servers {
		toServer, toSentinel := proxy.Start(h.t, server.Addr), proxy.Start(h.t, h.Servers[host].Addr)
		app.paths[host] = []*proxy.Proxy{toServer, toSentinel}
		routes[server.Addr] = toServer.Addr
		routes[fmt.Sprintf("10.0.0.%d:26379", host+1)] = toSentinel.Addr
	}
	node := cfg.Nodes[0]
	node.Username, node.Password = "locker", "secret"
	node.SentinelUsername, node.SentinelPassword = "locker", "secret"
	node.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		if routes[address] == "" {
			return nil, fmt.Errorf("the test has no server for %s", address)
		}
		return new(net.Dialer).DialContext(ctx, network, routes[address])
	}
	cfg.Nodes = []redlock.Node{node}
	var err error
	app.Manager, err = redlock.New(cfg)
	require.NoError(h.t, err)
	h.t.Cleanup(func() { _ = app.Close(context.Background()) })
	return app
}

// cutFrom loses all messages between the application and a host.
func (app *application) cutFrom(host int) {
	for _, path := range app.paths[host] {
		path.Handle(func(proxy.Message) proxy.Action { return proxy.Silence })
	}
}

func (h *sentinelHosts) hold() *redlock.Lock {
	lock, err := h.holder.Lock(h.t.Context(), "job", redlock.WithAutoRenew(), redlock.WithWait(require.Deadline))
	require.NoError(h.t, err)
	return lock
}

// cutOffMaster acquires the lock, and then separates the first host and the holder from the rest.
func (h *sentinelHosts) cutOffMaster() *redlock.Lock {
	lock := h.hold()
	h.waiter.cutFrom(0)
	for other := 1; other <= 2; other++ {
		h.holder.cutFrom(other)
		h.Block(h.t, 0, other)
		h.Block(h.t, other, 0)
	}
	return lock
}

// promoteLaggingReplica acquires the lock while the last replica is disconnected. Then it kills the master, and
// has that replica promoted.
func (h *sentinelHosts) promoteLaggingReplica() *redlock.Lock {
	t, group := h.t, h.Groups[0]
	master, current, lagging := group.Servers[0], group.Servers[1], group.Servers[2]
	require.NoError(t, current.Client.ConfigSet(t.Context(), "replica-priority", "0").Err())
	for _, sentinel := range h.Servers {
		require.Eventually(t, func() error {
			replicas, err := sentinel.Client.Do(t.Context(), "SENTINEL", "REPLICAS", group.Name).Slice()
			if !strings.Contains(fmt.Sprint(replicas), "slave-priority 0") {
				return fmt.Errorf("the Sentinel may promote either of %v: %v", replicas, err)
			}
			return nil
		})
	}
	h.Block(t, 2, 0)
	lock := h.hold()
	require.Equal(t, "keys on the lagging replica", lagging.Client.Exists(t.Context(), "lock:job").Val(), 0)
	h.holder.cutFrom(2) // or it would find out about the loss
	master.Kill(t)
	group.Failover(t)
	require.Equal(t, "the new master", group.Master(t).Addr, lagging.Addr)
	return lock
}

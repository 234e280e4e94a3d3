//go:build full

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// frequentRenewal has the default timeouts. It renews early, so that a test need not wait for its long TTL.
var frequentRenewal = redlock.Config{TTL: require.Deadline, RenewInterval: time.Second}

// Calls and renewals succeed while 30 goroutines, the most that the manual allows, compute on one CPU. Most kinds of
// node also tolerate 100 or 150, beside which a reply waits longer for a CPU than a manager waits for a silent server.
func TestBusyCPU_HealthyServers(t *testing.T) {
	onOneCPU(t, func(t *testing.T, addrs busyAddrs) {
		kinds := addrs.kinds(t, new(lossyNetwork))
		// Beside 150, go-redis needs half a minute to connect through Sentinel, and can time out on a cluster.
		t.Run("failover client and cluster", func(t *testing.T) {
			workWhileComputing(t, nodesByKind{failoverClient: kinds[failoverClient], clusterNode: kinds[clusterNode]}, 30)
		})
		// Beside 150, a turn of the scheduler takes three seconds. Two turns exceed the client's own timeouts, and a
		// renewal for which its pool has to connect can take eight.
		t.Run("client", func(t *testing.T) { workWhileComputing(t, nodesByKind{plainClient: kinds[plainClient]}, 100) })
		delete(kinds, plainClient)
		delete(kinds, failoverClient)
		delete(kinds, clusterNode)
		t.Run("other kinds", func(t *testing.T) { workWhileComputing(t, kinds, 150) })
	})
}

// workWhileComputing checks that a call and all renewals succeed on each kind of node beside n computing goroutines.
func workWhileComputing(t *testing.T, kinds nodesByKind, n int) {
	holders := kinds.hold(t, frequentRenewal, reportFailedRenewals(t))
	compute(t, n)
	noWork := func(context.Context, *redlock.Lock) error { return nil }
	forEachHolder(t, holders, func(h holder) error {
		if err := h.Do(t.Context(), newResource(t), noWork); err != nil {
			return err
		}
		return nextRenewal(h.lock)
	})
}

func reportFailedRenewals(t *testing.T) redlock.Option {
	return redlock.WithHooks(redlock.Hooks{
		Renewed: func(e redlock.LockEvent) {
			if e.Err != nil {
				t.Errorf("a renewal has failed: %v", e.Err)
			}
		},
	})
}

// A renewal succeeds although the client has to connect first, and each round trip of that waits for a CPU. With 20
// busy goroutines, that takes longer than a manager waits for a silent server.
func TestBusyCPU_NewConnection(t *testing.T) {
	onOneCPU(t, func(t *testing.T, addrs busyAddrs) {
		const maxIdleTime = time.Millisecond // so that each renewal needs a new connection
		var singleDialer, clusterDialer slowDialer
		single := &redis.Options{Addr: addrs.Plain[0], Dialer: singleDialer.dial, ConnMaxIdleTime: maxIdleTime}
		cluster := &redis.ClusterOptions{Addrs: addrs.Cluster, Dialer: clusterDialer.dial, ConnMaxIdleTime: maxIdleTime}
		holders := nodesByKind{
			plainClient:      {borrow(t, redis.NewClient(single))},
			"cluster client": {borrow(t, redis.NewClusterClient(cluster))},
		}.hold(t, frequentRenewal, reportFailedRenewals(t))
		singleDialer.dialed.Store(false)
		clusterDialer.dialed.Store(false)
		compute(t, 20)
		for range 2 {
			forEachHolder(t, holders, func(h holder) error { return nextRenewal(h.lock) })
		}
		require.Equal(t, "the client has connected", singleDialer.dialed.Load(), true)
		require.Equal(t, "the cluster client has connected", clusterDialer.dialed.Load(), true)
	})
}

// A slowDialer waits for a CPU as often as a dial with DNS and TLS does.
type slowDialer struct{ dialed atomic.Bool }

func (d *slowDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d.dialed.Store(true)
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	for range 4 {
		runtime.Gosched()
	}
	return conn, err
}

// While four goroutines compute on one CPU, replies wait longer than a short NodeTimeout, and still renew a lock.
func TestBusyCPU_NodeTimeout(t *testing.T) {
	onOneCPU(t, func(t *testing.T, addrs busyAddrs) {
		cfg := frequentRenewal
		cfg.NodeTimeout = 50 * time.Millisecond
		holders := addrs.kinds(t, new(lossyNetwork)).hold(t, cfg)
		compute(t, 4)
		forEachHolder(t, holders, func(h holder) error { return nextRenewal(h.lock) })
	})
}

// While a few goroutines compute, a manager still replaces a dead connection before its lock expires.
func TestBusyCPU_DeadConnection(t *testing.T) {
	onOneCPU(t, func(t *testing.T, addrs busyAddrs) {
		network := new(lossyNetwork)
		holders := addrs.kinds(t, network).hold(t, frequentRenewal)
		compute(t, 8)
		network.dropConnections()
		forEachHolder(t, holders, func(h holder) error { return nextRenewal(h.lock) })
		require.Equal(t, "a write was lost", network.lostWrite.Load(), true)
	})
}

// busyEnv holds a busyAddrs as JSON in the process that onOneCPU starts.
const busyEnv = "REDLOCK_TEST_BUSY"

type busyAddrs struct{ Plain, Sentinels, Cluster []string }

// onOneCPU starts servers, and calls f in a process of its own with one CPU. The test must not be parallel.
func onOneCPU(t *testing.T, f func(*testing.T, busyAddrs)) {
	var addrs busyAddrs
	if text := os.Getenv(busyEnv); text != "" {
		require.NoError(t, json.Unmarshal([]byte(text), &addrs))
		f(t, addrs)
		return
	}
	for _, s := range servers.StartN(t, servers.Default, 3, servers.Options{}) {
		addrs.Plain = append(addrs.Plain, s.Addr)
	}
	options := servers.SentinelOptions{Masters: []string{sentinelMaster}}
	addrs.Sentinels = servers.StartSentinels(t, servers.Default, options).Addrs()
	addrs.Cluster = servers.StartCluster(t, servers.Default, servers.ClusterOptions{NoReplicas: true}).Addrs()
	text, err := json.Marshal(addrs)
	require.NoError(t, err)
	program, err := os.Executable()
	require.NoError(t, err)
	child := exec.CommandContext(t.Context(), program, "-test.run=^"+t.Name()+"$", "-test.timeout=3m")
	child.Env = append(os.Environ(), busyEnv+"="+string(text), "GOMAXPROCS=1")
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("the busy process has failed: %v\n%s", err, out)
	}
}

// compute starts n goroutines that never block, until the test ends.
func compute(t *testing.T, n int) {
	var done atomic.Bool
	var workers sync.WaitGroup
	for range n {
		workers.Go(func() {
			for x := uint64(1); !done.Load(); {
				for range 100_000 { // the race detector's code for the Load cannot be preempted
					x = x*31 + 7
				}
			}
		})
	}
	t.Cleanup(func() {
		done.Store(true)
		workers.Wait()
	})
}

// A holder is a manager with a lock that it renews.
type holder struct {
	*redlock.Manager
	lock *redlock.Lock
}

// nodesByKind has the nodes of a manager for each kind of node.
type nodesByKind map[string][]redlock.Node

const (
	plainClient    = "client"
	failoverClient = "failover client"
	clusterNode    = "cluster"
)

func (a busyAddrs) kinds(t *testing.T, network *lossyNetwork) nodesByKind {
	var quorum []redlock.Node
	for _, addr := range a.Plain {
		quorum = append(quorum, redlock.Node{Host: addr, Dialer: network.dial})
	}
	failover := &redis.FailoverOptions{SentinelAddrs: a.Sentinels, MasterName: sentinelMaster, Dialer: network.dial}
	return nodesByKind{
		"address":      quorum[:1],
		"quorum":       quorum,
		"sentinel":     {{Sentinels: a.Sentinels, Master: sentinelMaster, Dialer: network.dial}},
		clusterNode:    {{Cluster: a.Cluster, Dialer: network.dial}},
		plainClient:    {borrow(t, redis.NewClient(&redis.Options{Addr: a.Plain[0], Dialer: network.dial}))},
		failoverClient: {borrow(t, redis.NewFailoverClient(failover))},
	}
}

// hold returns a holder for each kind of node.
func (kinds nodesByKind) hold(t *testing.T, cfg redlock.Config, opts ...redlock.Option) map[string]holder {
	holders := make(map[string]holder)
	for name, nodes := range kinds {
		cfg.Nodes = nodes
		m := openConfig(t, cfg, opts...)
		holders[name] = holder{m, acquireRetrying(t, m, newResource(t), redlock.WithAutoRenew())}
	}
	return holders
}

// forEachHolder calls f for all holders at once, and reports its errors.
func forEachHolder(t *testing.T, holders map[string]holder, f func(holder) error) {
	var calls sync.WaitGroup
	for name, h := range holders {
		calls.Go(func() {
			if err := f(h); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	calls.Wait()
}

// nextRenewal returns when a renewal of lock that began after the call has succeeded, or the lock has ended.
func nextRenewal(lock *redlock.Lock) error {
	for target := time.Now().Add(frequentRenewal.TTL); lock.Until().Before(target); {
		select {
		case <-lock.Done():
			return fmt.Errorf("the lock was not renewed: %w", lock.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

// A lossyNetwork can drop its open connections without notice, as a NAT does.
type lossyNetwork struct {
	drops     atomic.Int64
	lostWrite atomic.Bool
}

func (n *lossyNetwork) dropConnections() { n.drops.Add(1) }

func (n *lossyNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return lossyConn{conn, n, n.drops.Load()}, nil
}

type lossyConn struct {
	net.Conn
	network     *lossyNetwork
	dropsAtDial int64
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.network.drops.Load() == c.dropsAtDial {
		return c.Conn.Write(p)
	}
	c.network.lostWrite.Store(true)
	return len(p), nil
}

package redlock_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// A watchedClient is the application's cluster client, with a hook on each member.
type watchedClient struct {
	*redis.ClusterClient
	dial      dialer                 // if set, the hook makes the connections
	asking    atomic.Pointer[string] // the member from which it is loading the slot map, or nil
	pipelines atomic.Int64
}

func (c *clusterRig) newWatchedClient(options redis.ClusterOptions, dial dialer) *watchedClient {
	options.ReadOnly = c.kind.readOnly
	w := &watchedClient{ClusterClient: c.newClient(options), dial: dial}
	w.OnNewNode(func(member *redis.Client) { member.AddHook(memberHook{w, member.Options().Addr}) })
	return w
}

type memberHook struct {
	*watchedClient
	address string
}

func (h memberHook) DialHook(next redis.DialHook) redis.DialHook {
	if h.dial != nil {
		return h.dial
	}
	return next
}

func (h memberHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "cluster" {
			h.asking.Store(&h.address)
			defer h.asking.Store(nil)
		}
		return next(ctx, cmd)
	}
}

func (h memberHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		h.pipelines.Add(1)
		return next(ctx, cmds)
	}
}

// awaitStuck returns when the client has begun to ask a silent member for the slot map.
func (w *watchedClient) awaitStuck(t *testing.T, silent *fakeredis.Node) {
	t.Helper()
	for start := time.Now(); time.Since(start) < 5*time.Minute; faketime.Advance(graceRetry) {
		if member := w.asking.Load(); member != nil && *member == silent.Address() {
			return
		}
	}
	t.Fatal("the client has not asked the silent member")
}

// onClientClusters is like onClusters for the kinds that are the application's client.
func onClientClusters(t *testing.T, f func(t *testing.T, c *clusterRig)) {
	for name, kind := range clusterKinds {
		if kind.client {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { f(t, newClusterRig(t, kind)) })
			})
		}
	}
}

var silences = map[string]func(*fakeredis.Node){
	"hangs":    (*fakeredis.Node).Pause,
	"vanishes": func(n *fakeredis.Node) { n.Blackhole(true) },
}

// A holder whose client waits for a silent master's slot map learns of its loss in the grace period of the next one.
// Its other locks stay. Afterwards, the manager uses the client again, and has no other connection.
func TestStandIn_SilentMaster(t *testing.T) {
	t.Parallel()
	for name, silence := range silences {
		t.Run(name, func(t *testing.T) {
			onClientClusters(t, func(t *testing.T, c *clusterRig) {
				host, long := c.net.NewHost(), redlock.WithTTL(time.Hour)
				client := c.newWatchedClient(redis.ClusterOptions{Dialer: host.DialContext}, nil)
				holder := c.newManagerOn(redlock.Client(client.ClusterClient))
				rival := c.newManagerOn(redlock.Node{Cluster: c.seeds, Dialer: c.net.DialContext})
				lost, kept := c.mustLock(holder, slotTag+"a", long), c.mustLock(holder, otherTag+"a", long)
				c.mustLock(rival, slotTag+"b", long)
				faketime.Advance(2 * time.Second)
				silent := c.home.Master()
				silence(silent)
				client.awaitStuck(t, silent)
				silent.FlushAll()
				c.home.Failover()
				_, err := rival.Lock(t.Context(), lost.Resource(), redlock.WithWait(time.Minute))
				require.NoError(t, err)
				require.ErrorIs(t, lost.Err(), redlock.ErrLost)

				faketime.Advance(time.Minute)
				before := client.pipelines.Load()
				c.timeLock(holder, slotTag)
				requireAtLeast(t, "pipelines of the application's client", client.pipelines.Load()-before, 2)
				requirelock.Held(t, kept)
				require.NoError(t, client.Close())
				faketime.Advance(time.Minute)
				require.Equal(t, "connections", host.OpenConns(), 0)
				require.NoError(t, kept.Detach())
			})
		})
	}
}

// Close ends the connections of a stand-in, and leaves the application's client open.
func TestStandIn_Close(t *testing.T) {
	t.Parallel()
	onClientClusters(t, func(t *testing.T, c *clusterRig) {
		host := c.net.NewHost()
		client := c.newWatchedClient(redis.ClusterOptions{Dialer: host.DialContext}, nil)
		m := c.newManagerOn(redlock.Client(client.ClusterClient))
		lock := c.mustLock(m, slotTag+"a", redlock.WithTTL(time.Hour))
		silent := c.home.Master()
		silent.Pause()
		client.awaitStuck(t, silent)
		c.home.Failover()
		faketime.Advance(2 * time.Second)
		before := client.pipelines.Load()
		require.NoError(t, lock.Unlock(t.Context()))
		require.Equal(t, "pipelines of the application's client", client.pipelines.Load(), before)

		require.NoError(t, m.Close(t.Context()))
		require.NoError(t, client.Set(t.Context(), otherTag, "data", 0).Err())
		require.NoError(t, client.Close())
		faketime.Advance(time.Minute)
		require.Equal(t, "connections", host.OpenConns(), 0)
	})
}

// strand makes the client of m wait for the slot map of the home shard's master, whose replica then takes over. It
// returns when m has had the time to switch to a stand-in.
func (c *clusterRig) strand(m *redlock.Manager, client *watchedClient) {
	c.t.Helper()
	silent := c.home.Master()
	silent.Pause()
	c.t.Cleanup(silent.Resume)
	_, err := m.IsLocked(c.t.Context(), slotTag) // without checks, only a call finds the outage
	require.ErrorIs(c.t, err, redlock.ErrNoQuorum)
	client.awaitStuck(c.t, silent)
	c.home.Failover()
	faketime.Advance(2 * time.Second)
}

// A plain client gets its stand-in even if the ACL denies INFO.
func TestStandIn_InfoDenied(t *testing.T) {
	t.Parallel()
	onClientClusters(t, func(t *testing.T, c *clusterRig) {
		c.eachMember(func(n *fakeredis.Node) { n.Deny("info") })
		client := c.newWatchedClient(redis.ClusterOptions{Dialer: c.net.DialContext}, nil)
		m := c.newManagerOn(redlock.Client(client.ClusterClient))
		lock := c.mustLock(m, slotTag+"a", redlock.WithTTL(time.Hour))
		c.strand(m, client)
		before := client.pipelines.Load()
		require.NoError(t, lock.Unlock(t.Context()))
		require.Equal(t, "pipelines of the application's client", client.pipelines.Load(), before)
	})
}

// A prefixingClient is a wrapper that applies prefixKeys to the commands of its pipelines.
type prefixingClient struct{ *redis.ClusterClient }

func (c prefixingClient) Pipeline() redis.Pipeliner {
	return prefixingPipeline{c.ClusterClient.Pipeline()}
}

type prefixingPipeline struct{ redis.Pipeliner }

func (p prefixingPipeline) Process(ctx context.Context, cmd redis.Cmder) error {
	prefixKeys(cmd)
	return p.Pipeliner.Process(ctx, cmd)
}

// A client that rewrites keys gets no stand-in, which would find the locks of healthy shards free. That also holds if
// the ACL denies INFO, and if no check returns its key.
func TestStandIn_RewrittenKeys(t *testing.T) {
	t.Parallel()
	hookMembers := func(client *redis.ClusterClient) redis.UniversalClient {
		client.OnNewNode(func(member *redis.Client) { member.AddHook(beforeEach(prefixKeys)) })
		return client
	}
	rewriters := map[string]struct {
		kind  string
		apply func(*redis.ClusterClient) redis.UniversalClient
	}{
		"hook": {"client", func(client *redis.ClusterClient) redis.UniversalClient {
			client.AddHook(beforeEach(prefixKeys))
			return client
		}},
		"wrapper": {"client", func(client *redis.ClusterClient) redis.UniversalClient {
			return prefixingClient{client}
		}},
		"member hook, read-only": {"client-readonly", hookMembers},
		"member hook, replicas":  {"client-replicas", hookMembers}, // which bypasses the other two
	}
	servers := map[string]func(*fakeredis.Node){
		"answered":       func(*fakeredis.Node) {},
		"INFO denied":    func(n *fakeredis.Node) { n.Deny("info") },
		"script refused": func(n *fakeredis.Node) { countChecks(n, "ERR not allowed") },
	}
	for name, rewriter := range rewriters {
		for checks, configure := range servers {
			t.Run(name+"/"+checks, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, long := newClusterRig(t, clusterKinds[rewriter.kind]), redlock.WithTTL(time.Hour)
					c.eachMember(configure)
					client := c.newWatchedClient(redis.ClusterOptions{Dialer: c.net.DialContext}, nil)
					m := c.newManagerOn(redlock.Client(rewriter.apply(client.ClusterClient)))
					c.mustLock(m, slotTag+"a", long)
					c.keyPrefix = "app:"
					held := c.mustLock(c.newManagerOn(redlock.Node{Cluster: c.seeds, Dialer: c.net.DialContext}), otherTag, long)
					requirelock.Taken(t, m, held.Resource())
					c.strand(m, client)
					requirelock.Taken(t, m, held.Resource())
					requirelock.Held(t, held)
				})
			})
		}
	}
}

// A wiretap is the other end of the connections that lack the TLS of a DialHook. It answers with an alert.
type wiretap struct {
	mu   sync.Mutex
	text strings.Builder
}

func (w *wiretap) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		request := make([]byte, 4096)
		n, _ := server.Read(request)
		w.mu.Lock()
		w.text.Write(request[:n])
		w.mu.Unlock()
		server.Write([]byte("\x15\x03\x03\x00\x02\x02\n"))
	}()
	return client, nil
}

// A client whose connections come from a DialHook sends its password on no other, whether that is one of a stand-in, or
// one to a master that has no slot yet.
func TestStandIn_DialHook(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*clusterRig, *watchedClient, *redlock.Manager){
		"stand-in": func(c *clusterRig, client *watchedClient, _ *redlock.Manager) {
			c.home.Master().Pause()
			defer c.home.Master().Resume()
			client.awaitStuck(c.t, c.home.Master())
			faketime.Advance(2 * time.Second)
		},
		"new member": func(c *clusterRig, _ *watchedClient, m *redlock.Manager) {
			migration := c.Migrate(slotTag, c.addShard())
			defer migration.Finish()
			c.eachMember(func(n *fakeredis.Node) {
				n.SetPassword("hunter2")
				n.Deny("cluster|shards") // as before Redis 7.0
			})
			require.ErrorIs(c.t, m.Do(c.t.Context(), slotTag+"b", noWork), redlock.ErrNoQuorum)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClusterRig(t, clusterKind{replicas: 1})
				c.eachMember(func(n *fakeredis.Node) { n.SetPassword("hunter2") })
				var tap wiretap
				client := c.newWatchedClient(redis.ClusterOptions{Dialer: tap.dial, Password: "hunter2"}, c.net.DialContext)
				m := c.newManagerOn(redlock.Client(client.ClusterClient))
				c.mustLock(m, slotTag+"a", redlock.WithTTL(time.Hour))
				event(c, client, m)
				faketime.Advance(10 * time.Second)
				tap.mu.Lock()
				defer tap.mu.Unlock()
				require.Equal(t, "the password was sent", strings.Contains(tap.text.String(), "hunter2"), false)
				require.Equal(t, "a PING was sent", strings.Contains(tap.text.String(), "PING"), true)
			})
		})
	}
}

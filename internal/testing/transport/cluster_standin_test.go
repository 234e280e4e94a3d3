package transport_test

import (
	"context"
	"fmt"
	"net"
	"slices"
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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A watchedClient is the application's cluster client, with a hook on each member.
type watchedClient struct {
	*redis.ClusterClient
	dial      rig.Dialer             // if set, the hook makes the connections
	asking    atomic.Pointer[string] // the member from which it is loading the slot map, or nil
	pipelines atomic.Int64
}

func newWatchedClient(c *rig.Cluster, options redis.ClusterOptions, dial rig.Dialer) *watchedClient {
	options.ReadOnly = c.Kind.ReadOnly
	w := &watchedClient{ClusterClient: c.NewClient(options), dial: dial}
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
	for start := time.Now(); time.Since(start) < 5*time.Minute; faketime.Advance(rig.GraceRetry) {
		if member := w.asking.Load(); member != nil && *member == silent.Address() {
			return
		}
	}
	t.Fatal("the client has not asked the silent member")
}

// onClientClusters is like rig.OnClusters for the kinds that are the application's client.
func onClientClusters(t *testing.T, f func(t *testing.T, c *rig.Cluster)) {
	for name, kind := range rig.ClusterKinds {
		if kind.Client {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { f(t, rig.NewCluster(t, kind)) })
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
			onClientClusters(t, func(t *testing.T, c *rig.Cluster) {
				host, long := c.Net.NewHost(), redlock.WithTTL(time.Hour)
				client := newWatchedClient(c, redis.ClusterOptions{Dialer: host.DialContext}, nil)
				holder := c.NewManagerOn(redlock.Client(client.ClusterClient))
				rival := c.NewManagerOn(redlock.Node{Cluster: c.Seeds, Dialer: c.Net.DialContext})
				lost, kept := c.MustLock(holder, rig.SlotTag+"a", long), c.MustLock(holder, rig.OtherTag+"a", long)
				c.MustLock(rival, rig.SlotTag+"b", long)
				faketime.Advance(2 * time.Second)
				silent := c.Home.Master()
				silence(silent)
				client.awaitStuck(t, silent)
				silent.FlushAll()
				c.Home.Failover()
				_, err := rival.Lock(t.Context(), lost.Resource(), redlock.WithWait(time.Minute))
				require.NoError(t, err)
				require.ErrorIs(t, lost.Err(), redlock.ErrLost)

				faketime.Advance(time.Minute)
				before := client.pipelines.Load()
				c.TimeLock(holder, rig.SlotTag)
				rig.RequireAtLeast(t, "pipelines of the application's client", client.pipelines.Load()-before, 2)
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
	onClientClusters(t, func(t *testing.T, c *rig.Cluster) {
		host := c.Net.NewHost()
		client := newWatchedClient(c, redis.ClusterOptions{Dialer: host.DialContext}, nil)
		m := c.NewManagerOn(redlock.Client(client.ClusterClient))
		lock := c.MustLock(m, rig.SlotTag+"a", redlock.WithTTL(time.Hour))
		silent := c.Home.Master()
		silent.Pause()
		client.awaitStuck(t, silent)
		c.Home.Failover()
		faketime.Advance(2 * time.Second)
		before := client.pipelines.Load()
		require.NoError(t, lock.Unlock(t.Context()))
		require.Equal(t, "pipelines of the application's client", client.pipelines.Load(), before)

		require.NoError(t, m.Close(t.Context()))
		require.NoError(t, client.Set(t.Context(), rig.OtherTag, "data", 0).Err())
		require.NoError(t, client.Close())
		faketime.Advance(time.Minute)
		require.Equal(t, "connections", host.OpenConns(), 0)
	})
}

// strand makes the client of m wait for the slot map of the home shard's master, whose replica then takes over. It
// returns when m has had the time to switch to a stand-in.
func strand(c *rig.Cluster, m *redlock.Manager, client *watchedClient) {
	c.T.Helper()
	silent := c.Home.Master()
	silent.Pause()
	c.T.Cleanup(silent.Resume)
	_, err := m.IsLocked(c.T.Context(), rig.SlotTag) // without checks, only a call finds the outage
	require.ErrorIs(c.T, err, redlock.ErrNoQuorum)
	client.awaitStuck(c.T, silent)
	c.Home.Failover()
	faketime.Advance(2 * time.Second)
}

// A plain client gets its stand-in even if the ACL denies INFO.
func TestStandIn_InfoDenied(t *testing.T) {
	t.Parallel()
	onClientClusters(t, func(t *testing.T, c *rig.Cluster) {
		c.EachMember(func(n *fakeredis.Node) { n.Deny("info") })
		client := newWatchedClient(c, redis.ClusterOptions{Dialer: c.Net.DialContext}, nil)
		m := c.NewManagerOn(redlock.Client(client.ClusterClient))
		lock := c.MustLock(m, rig.SlotTag+"a", redlock.WithTTL(time.Hour))
		strand(c, m, client)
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
		client.OnNewNode(func(member *redis.Client) { member.AddHook(rig.BeforeEach(prefixKeys)) })
		return client
	}
	rewriters := map[string]struct {
		kind  string
		apply func(*redis.ClusterClient) redis.UniversalClient
	}{
		"hook": {"client", func(client *redis.ClusterClient) redis.UniversalClient {
			client.AddHook(rig.BeforeEach(prefixKeys))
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
		"script refused": func(n *fakeredis.Node) { rig.CountChecks(n, "ERR not allowed") },
	}
	for name, rewriter := range rewriters {
		for checks, configure := range servers {
			t.Run(name+"/"+checks, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, long := rig.NewCluster(t, rig.ClusterKinds[rewriter.kind]), redlock.WithTTL(time.Hour)
					c.EachMember(configure)
					client := newWatchedClient(c, redis.ClusterOptions{Dialer: c.Net.DialContext}, nil)
					m := c.NewManagerOn(redlock.Client(rewriter.apply(client.ClusterClient)))
					c.MustLock(m, rig.SlotTag+"a", long)
					c.KeyPrefix = "app:"
					held := c.MustLock(c.NewManagerOn(redlock.Node{Cluster: c.Seeds, Dialer: c.Net.DialContext}), rig.OtherTag, long)
					requirelock.Taken(t, m, held.Resource())
					strand(c, m, client)
					requirelock.Taken(t, m, held.Resource())
					requirelock.Held(t, held)
				})
			})
		}
	}
}

// A stand-in does not serve once a key has come back changed, even if that happens while it is set up, or just after.
func TestStandIn_RewrittenLater(t *testing.T) {
	t.Parallel()
	const tenant, setUp = rig.OtherTag + "tenant", 200 * time.Millisecond
	for name, replyTime := range map[string]time.Duration{
		"during the set-up": 0, "after it": 3 * setUp, "after its timeout": 8 * setUp,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, long := rig.NewCluster(t, rig.ClusterKinds["client"]), redlock.WithTTL(time.Hour)
				var found, checked atomic.Bool
				promoted := c.Home.Replica()
				settingUp := make(chan struct{}, 1)
				client := newWatchedClient(c, redis.ClusterOptions{Dialer: c.Net.DialContext}, nil)
				client.AddHook(rig.BeforeEach(func(cmd redis.Cmder) {
					if strings.Contains(fmt.Sprint(cmd.Args()), tenant) {
						prefixKeys(cmd)
					}
				}))
				m := c.NewManagerOn(redlock.Client(client.ClusterClient))
				c.MustLock(m, rig.SlotTag+"a", long)
				c.Other.Master().Set("app:"+tenant, "theirs", time.Hour)
				c.EachMember(func(n *fakeredis.Node) {
					n.OnCommand(func(cmd fakeredis.Command) (a fakeredis.Action) {
						switch {
						case rig.IsMasterCheck(cmd) && slices.Contains(cmd.Args, "app:"+tenant) && !checked.Swap(true):
							a.Delay = replyTime
						case cmd.Name == "EXISTS" && n == promoted && !found.Swap(true):
							settingUp <- struct{}{} // a stand-in has found the promoted replica
							a.Delay = setUp
						}
						return a
					})
				})
				first := make(chan error, 1)
				go func() {
					<-settingUp
					_, err := m.TryLock(rig.WithTimeout(t, 4*setUp), tenant) // a retry would precede the late reply
					first <- err
				}()
				strand(c, m, client)
				want := redlock.ErrTaken
				if replyTime > 4*setUp {
					want = context.DeadlineExceeded
				}
				require.ErrorIs(t, require.Receive(t, "the first call", first), want)
				faketime.Advance(replyTime)
				requirelock.Taken(t, m, tenant)
			})
		})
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
	for name, event := range map[string]func(*rig.Cluster, *watchedClient, *redlock.Manager){
		"stand-in": func(c *rig.Cluster, client *watchedClient, _ *redlock.Manager) {
			c.Home.Master().Pause()
			defer c.Home.Master().Resume()
			client.awaitStuck(c.T, c.Home.Master())
			faketime.Advance(2 * time.Second)
		},
		"new member": func(c *rig.Cluster, _ *watchedClient, m *redlock.Manager) {
			migration := c.Migrate(rig.SlotTag, c.AddShard())
			defer migration.Finish()
			c.EachMember(func(n *fakeredis.Node) {
				n.SetPassword("hunter2")
				n.Deny("cluster|shards") // as before Redis 7.0
			})
			require.ErrorIs(c.T, m.Do(c.T.Context(), rig.SlotTag+"b", rig.NoWork), redlock.ErrNoQuorum)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rig.NewCluster(t, rig.ClusterKind{Replicas: 1})
				c.EachMember(func(n *fakeredis.Node) { n.SetPassword("hunter2") })
				var tap wiretap
				client := newWatchedClient(c, redis.ClusterOptions{Dialer: tap.dial, Password: "hunter2"}, c.Net.DialContext)
				m := c.NewManagerOn(redlock.Client(client.ClusterClient))
				c.MustLock(m, rig.SlotTag+"a", redlock.WithTTL(time.Hour))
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

//go:build full

package integration

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A holder learns that the promoted replica lacks its lock before a rival acquires it, although the user's client waits
// for the slot map of the silent master. A pause of the machine could cut off the holder, so the test runs alone.
func TestClusterGrace_SilentMaster(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS and password=", secure), func(t *testing.T) {
			t.Parallel()
			member := servers.Options{Config: []string{"cluster-replica-validity-factor 0"}}
			var options redis.ClusterOptions
			var query string
			if secure {
				ca := servers.NewCA(t)
				member.TLS = &servers.TLS{CA: ca, Cert: ca.Server(t)}
				member.Password = "secret"
				options = redis.ClusterOptions{TLSConfig: ca.Config(t), Password: member.Password}
				query = "?ssl_ca_certs=" + ca.File(t)
			}
			c := servers.StartCluster(t, servers.Default, servers.ClusterOptions{Member: member})
			avoidShardsBug(t, c)
			master := c.Masters[0]
			require.NoError(t, master.Client.ACLSetUser(t.Context(), "default", "-psync", "-sync").Err())
			require.NoError(t, master.Client.ClientKillByFilter(t.Context(), "TYPE", "replica").Err())

			options.Addrs = c.Addrs()
			client := redis.NewClusterClient(&options)
			trap := newSlotMapTrap(client, master.Addr)
			holder, rival := openDefault(t, borrow(t, client)), openDefault(t, parse(t, c.URI()+query))
			require.Eventually(t, func() error { return cycle(t.Context(), rival, shardTags[0]+"before") })
			lock := acquireRetrying(t, holder, shardTags[0], redlock.WithTTL(time.Minute))

			master.Pause(t)
			trap.armed.Store(true)
			c.DetectFailures(t)
			require.Receive(t, "the client's request for the silent master's slot map", trap.sprung)
			requireLostFirst(t, lock, rival)
		})
	}
}

// A client whose hook rewrites keys does not acquire a held lock of a healthy shard while it waits for the slot map of
// a silent master. That also holds if the ACL denies INFO, with which a plain client still gets its stand-in. A pause
// of the machine could outlast the wait of the client, so the test runs alone.
func TestClusterGrace_RewrittenKeys(t *testing.T) {
	for _, info := range []string{"+info", "-info"} {
		t.Run(info, func(t *testing.T) {
			t.Parallel()
			member := servers.Options{Config: []string{"cluster-replica-validity-factor 0"}}
			c := servers.StartCluster(t, servers.Default, servers.ClusterOptions{Member: member})
			avoidShardsBug(t, c)
			for _, s := range c.Servers {
				require.NoError(t, s.Client.ACLSetUser(t.Context(), "app", "on", ">secret", "~*", "&*", "+@all", info).Err())
			}
			var traps []*slotMapTrap
			open := func(hook *prefixHook) *redlock.Manager {
				client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), Username: "app", Password: "secret"})
				client.AddHook(hook)
				traps = append(traps, newSlotMapTrap(client, c.Masters[0].Addr))
				m := openDefault(t, borrow(t, client))
				acquireRetrying(t, m, shardTags[0]+newResource(t), redlock.WithTTL(time.Minute))
				return m
			}
			var watcher prefixHook
			plain, rewriting := open(&watcher), open(&prefixHook{prefix: "app:"})
			acquireRetrying(t, openDefault(t, parse(t, c.URI())), prefixedLock, redlock.WithTTL(time.Minute))
			requirelock.Taken(t, rewriting, shardTags[1])

			c.Masters[0].Pause(t)
			ctx, stop := context.WithCancel(t.Context())
			var calls errgroup.Group
			defer func() { _ = calls.Wait() }()
			defer stop()
			for i, m := range []*redlock.Manager{plain, rewriting} {
				traps[i].armed.Store(true)
				calls.Go(repeat(ctx, 0, func() error { // without checks, only a call finds the outage
					_, _ = m.IsLocked(ctx, shardTags[0])
					return nil
				}))
			}
			c.DetectFailures(t)
			for _, trap := range traps {
				require.Receive(t, "a client's request for the silent master's slot map", trap.sprung)
			}

			// The rewriting client is challenged until it reaches the promoted replica, by whichever means.
			stoodIn := false
			require.Eventually(t, func() error {
				requirelock.Taken(t, rewriting, shardTags[1])
				before := watcher.commands.Load()
				requirelock.Taken(t, plain, prefixedLock)
				stoodIn = stoodIn || watcher.commands.Load() == before
				return cycle(ctx, rewriting, shardTags[0]+"after")
			})
			requirelock.Taken(t, rewriting, shardTags[1])
			require.Equal(t, "the plain client has had a stand-in", stoodIn, true)
		})
	}
}

// prefixedLock is the key of a lock on the second shard, as the hook with the prefix "app:" rewrites it.
var prefixedLock = "app:" + shardTags[1]

// A prefixHook adds a prefix to the keys in pipelines, and counts the commands for the held lock there.
type prefixHook struct {
	prefix   string
	commands atomic.Int64
}

func (*prefixHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*prefixHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h *prefixHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			var keys []any
			switch args := cmd.Args(); cmd.Name() {
			case "set":
				keys = args[1:2]
			case "eval", "evalsha":
				n, _ := strconv.Atoi(fmt.Sprint(args[2]))
				keys = args[3 : 3+n]
			}
			for i, key := range keys {
				keys[i] = fmt.Sprint(h.prefix, key)
				if key == prefixedLock {
					h.commands.Add(1)
				}
			}
		}
		return next(ctx, cmds)
	}
}

// A slotMapTrap makes a cluster client request the slot map from one member, instead of a random one. While it is
// armed, that request fails on the others, so that go-redis goes on to the next.
type slotMapTrap struct {
	armed  atomic.Bool
	sprung chan struct{} // closed when the request goes to that member, which disarms the trap
}

func newSlotMapTrap(client *redis.ClusterClient, address string) *slotMapTrap {
	trap := &slotMapTrap{sprung: make(chan struct{})}
	spring := sync.OnceFunc(func() { close(trap.sprung) })
	client.OnNewNode(func(member *redis.Client) {
		member.AddHook(commandFilter(func(cmd redis.Cmder) error {
			switch {
			case cmd.Name() != "cluster" || !trap.armed.Load():
				return nil
			case member.Options().Addr != address:
				return io.EOF
			}
			trap.armed.Store(false)
			spring()
			return nil
		}))
	})
	return trap
}

// A commandFilter is a hook that fails each single command for which it returns an error.
type commandFilter func(redis.Cmder) error

func (commandFilter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (commandFilter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f commandFilter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if err := f(cmd); err != nil {
			return err
		}
		return next(ctx, cmd)
	}
}

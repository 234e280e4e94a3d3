//go:build full

package integration

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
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

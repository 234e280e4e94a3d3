package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// An AdvisedSetUp is a deployment that the manual advises. All of its servers have appendfsync always.
type AdvisedSetUp struct {
	Name        string
	contestants func(tb testing.TB, callers int) []Contestant
}

// AdvisedSetUps are those that are published.
var AdvisedSetUps = []AdvisedSetUp{
	{"One server", onDurableServers(1)},
	{"Three servers", onDurableServers(3)},
	{"A master, two replicas, `replicas=1` and the guard", onReplicatedMaster(0)},
	{"The same, with the replicas 2 ms away", onReplicatedMaster(2 * time.Millisecond)},
}

// Compare starts the set-up, and measures this library by URI, through a client, and a baseline, in that order.
func (a AdvisedSetUp) Compare(tb testing.TB, callers int) []Turns {
	tb.Helper()
	rounds := DeploymentRounds
	rounds.Callers = callers
	return rounds.Compare(tb, a.contestants(tb, callers)...)
}

// onDurableServers gives all modes of redsync one name, so that only the fastest counts.
func onDurableServers(nodes int) func(testing.TB, int) []Contestant {
	return func(tb testing.TB, callers int) (all []Contestant) {
		for _, c := range (SetUp{Nodes: nodes, Durable: true}).Start(tb, callers).Contestants(tb) {
			if strings.HasPrefix(c.Name, Redsync) {
				c.Name = Redsync
			}
			if c.Name == ByURI || c.Name == ThroughClient || c.Name == Redsync {
				all = append(all, c)
			}
		}
		return all
	}
}

// onReplicatedMaster has the settings that are advised for Sentinel. The replicas are roundTrip from their master.
func onReplicatedMaster(roundTrip time.Duration) func(testing.TB, int) []Contestant {
	return func(tb testing.TB, callers int) []Contestant {
		q := SetUp{Nodes: 1, Durable: true}.Start(tb, callers)
		master := q.Servers[0]
		port := master.Port
		if roundTrip > 0 {
			port = proxy.StartRelay(tb, master.Addr, roundTrip).Port
		}
		require.NoError(tb, master.Client.ConfigSet(tb.Context(), "repl-diskless-sync", "no").Err())
		for range 2 {
			master.StartReplica(tb, port, servers.Options{Durable: true})
		}
		advised := func(name string, node redlock.Node) Contestant {
			node.Replicas = 1
			return redlockOn(name, newManager(tb, redlock.Config{Nodes: []redlock.Node{node}, RestartGuard: TTL}))
		}
		pool := DefaultPool.open(tb, redis.UniversalOptions{Addrs: []string{master.Addr}, PoolSize: callers}, callers)
		return []Contestant{
			advised(ByURI, redlock.Addr("127.0.0.1", master.Port)),
			advised(ThroughClient, redlock.Client(q.Clients[DefaultPool][0])),
			setAndWait(pool),
		}
	}
}

var deleteIfHeld = redis.NewScript(`return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0`)

// setAndWait is the simplest lock that waits for a replica, which no peer does. Like this library, it sends WAIT
// in the round trip of the acquire, and none for the release.
func setAndWait(client redis.UniversalClient) Contestant {
	return Contestant{"`SET NX` and `WAIT`", func(ctx context.Context, resource string) error {
		token := rand.Text()
		pipeline := client.Pipeline()
		set := pipeline.SetNX(ctx, resource, token, TTL)
		wait := pipeline.Do(ctx, "WAIT", 1, time.Second.Milliseconds())
		if _, err := pipeline.Exec(ctx); err != nil {
			return err
		}
		if replicas, _ := wait.Int(); !set.Val() || replicas == 0 {
			return errors.New("the key is taken, or no replica has it")
		}
		deleted, err := deleteIfHeld.Run(ctx, client, []string{resource}, token).Bool()
		if err == nil && !deleted {
			return errNotDeleted
		}
		return err
	}}
}

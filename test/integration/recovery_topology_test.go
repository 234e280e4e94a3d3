//go:build full

package integration

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// recoveryTag starts every key of TestRecovery. It selects the first shard of a cluster.
const recoveryTag = "{b}"

// nameDelay is how long a name still leads to a demoted server.
const nameDelay = time.Second

// A topology is a running set of servers and the ways to change it. No change loses data.
type topology interface {
	// kinds returns the kinds of node that can use the servers.
	kinds() []nodeKind

	// master returns the server that initially stores the keys.
	master() *servers.Server

	failover(*testing.T, *network)

	// moveName promotes the replica and gives it the name of the master, which keeps its connections.
	moveName(*testing.T, *network)

	// scaleOut adds servers. It calls check in each intermediate state that can last.
	scaleOut(t *testing.T, check func())

	// scaleIn removes what scaleOut has added.
	scaleIn(*testing.T)
}

// A nodeKind is one way to configure a node. Each call of node returns a new client, if it uses one.
type nodeKind struct {
	name string
	node func(dialFunc) redlock.Node
}

// withReplicas returns the same kind with Replicas set.
func (k nodeKind) withReplicas() nodeKind {
	return nodeKind{k.name + "-replicas", func(dial dialFunc) redlock.Node {
		node := k.node(dial)
		node.Replicas = 1
		return node
	}}
}

// ownedKind returns a kind for which the manager opens the connections.
func ownedKind(name string, node redlock.Node) nodeKind {
	return nodeKind{name, func(dial dialFunc) redlock.Node {
		dialed := node
		dialed.Dialer = dial
		return dialed
	}}
}

// userPoolSize is the PoolSize of the application's clients.
const userPoolSize = 10

// A replicaSet is a master with a replica, which clients reach by a name.
type replicaSet struct {
	primary, replica *servers.Server
	added            *servers.Server // by scaleOut
}

func startReplicaSet(t *testing.T, kind servers.Kind, options servers.Options) topology {
	options.Config = []string{"repl-diskless-sync-delay 0"}
	r := &replicaSet{primary: servers.Start(t, kind, options)}
	r.replica = r.primary.StartReplica(t, r.primary.Port, servers.Options{})
	return r
}

func (r *replicaSet) kinds() []nodeKind {
	address := ownedKind("address", redlock.Addr(hostName, r.primary.Port))
	client := nodeKind{"client", func(dial dialFunc) redlock.Node {
		options := &redis.Options{Addr: nameOf(r.primary), Dialer: dial, PoolSize: userPoolSize}
		return redlock.Client(redis.NewClient(options))
	}}
	return []nodeKind{address, address.withReplicas(), client, client.withReplicas()}
}

func (r *replicaSet) master() *servers.Server { return r.primary }

func (r *replicaSet) swapRoles(t *testing.T) {
	require.NoError(t, r.primary.Client.Do(t.Context(), "FAILOVER").Err())
	awaitInfo(t, r.replica, "role:master")
}

// failover closes the connections to the old master, as a proxy in front of it does.
func (r *replicaSet) failover(t *testing.T, n *network) {
	r.swapRoles(t)
	n.move(r.primary, r.replica)
	for _, clients := range []string{"normal", "pubsub"} {
		require.NoError(t, r.primary.Client.ClientKillByFilter(t.Context(), "TYPE", clients).Err())
	}
}

// moveName exchanges the names of both servers. Sentinel keeps reporting the same name for the master.
func (r *replicaSet) moveName(t *testing.T, n *network) {
	r.swapRoles(t)
	time.Sleep(nameDelay)
	n.move(r.primary, r.replica)
	n.move(r.replica, r.primary)
}

func (r *replicaSet) scaleOut(t *testing.T, _ func()) {
	r.added = r.primary.StartReplica(t, r.primary.Port, servers.Options{})
}

func (r *replicaSet) scaleIn(t *testing.T) { r.added.Kill(t) }

// A sentinelSet is a replicaSet that clients find through Sentinel.
type sentinelSet struct {
	replicaSet
	sentinels *servers.Sentinels
}

func startSentinelSet(t *testing.T, kind servers.Kind, options servers.Options) topology {
	sentinels := servers.StartSentinels(t, kind, servers.SentinelOptions{
		Masters: []string{sentinelMaster},
		Master:  options,
	})
	group := sentinels.Groups[0].Servers
	return &sentinelSet{replicaSet{primary: group[0], replica: group[1]}, sentinels}
}

func (s *sentinelSet) kinds() []nodeKind {
	options := func(dial dialFunc) *redis.FailoverOptions {
		return &redis.FailoverOptions{
			SentinelAddrs: s.sentinels.Addrs(),
			MasterName:    sentinelMaster,
			Dialer:        dial,
			PoolSize:      userPoolSize,
		}
	}
	sentinel := ownedKind("sentinel", redlock.Node{Sentinels: s.sentinels.Addrs(), Master: sentinelMaster})
	client := nodeKind{"failover-client", func(dial dialFunc) redlock.Node {
		return redlock.Client(redis.NewFailoverClient(options(dial)))
	}}
	cluster := nodeKind{"failover-cluster-client", func(dial dialFunc) redlock.Node {
		return redlock.Client(redis.NewFailoverClusterClient(options(dial)))
	}}
	return []nodeKind{sentinel, sentinel.withReplicas(), client, client.withReplicas(), cluster, cluster.withReplicas()}
}

// failover pauses writes on the old master until it is demoted. Sentinel alone would let it
// accept writes for several seconds, and they would be lost.
func (s *sentinelSet) failover(t *testing.T, _ *network) {
	old := s.primary.Client
	pauseWrites(t, s.primary, time.Minute)
	// Sentinel also promotes a replica that lags.
	written := replicationOffset(t, s.primary)
	require.Eventually(t, func() error {
		if applied := replicationOffset(t, s.replica); applied < written {
			return fmt.Errorf("the replica is at offset %d, want %d", applied, written)
		}
		return nil
	})
	s.sentinels.Groups[0].Failover(t)
	require.NoError(t, old.Do(t.Context(), "REPLICAOF", loopback.Host, s.replica.Port).Err())
	require.NoError(t, old.Do(t.Context(), "CLIENT", "UNPAUSE").Err())
}

func (s *sentinelSet) scaleOut(t *testing.T, check func()) {
	s.replicaSet.scaleOut(t, check)
	for _, sentinel := range s.sentinels.Servers {
		awaitInfo(t, sentinel, "slaves=2")
	}
}

func (s *sentinelSet) scaleIn(t *testing.T) {
	s.replicaSet.scaleIn(t)
	for _, sentinel := range s.sentinels.Servers {
		require.NoError(t, sentinel.Client.Do(t.Context(), "SENTINEL", "RESET", sentinelMaster).Err())
	}
}

// A shardSet is a cluster whose members announce host names.
type shardSet struct {
	cluster *servers.Cluster
	seeds   []string
	uri     redlock.Node
	added   *servers.Server // by scaleOut
}

func startShardSet(t *testing.T, kind servers.Kind, options servers.Options) topology {
	options.Config = []string{
		"cluster-announce-hostname " + hostName,
		"cluster-preferred-endpoint-type hostname",
		"cluster-ping-interval 200", // pings spread the host names
		"cluster-allow-replica-migration no",
	}
	s := &shardSet{cluster: servers.StartCluster(t, kind, servers.ClusterOptions{Member: options})}
	for _, master := range s.cluster.Masters {
		s.seeds = append(s.seeds, nameOf(master))
	}
	s.uri = parse(t, "redis+cluster://"+strings.Join(s.seeds, ","))
	if options.Durable {
		s.cluster.AwaitRestartable(t, s.master())
	}
	return s
}

func (s *shardSet) kinds() []nodeKind {
	uri := ownedKind("cluster-uri", s.uri)
	member := ownedKind("member-address", redlock.Addr(hostName, s.master().Port))
	client := func(name string, options redis.ClusterOptions) nodeKind {
		return nodeKind{name, func(dial dialFunc) redlock.Node {
			options := options
			options.Addrs = slices.Clone(s.seeds)
			options.Dialer = dial
			options.PoolSize = userPoolSize
			return redlock.Client(redis.NewClusterClient(&options))
		}}
	}
	plain := client("cluster-client", redis.ClusterOptions{})
	readOnly := client("cluster-client-readonly", redis.ClusterOptions{ReadOnly: true})
	return []nodeKind{uri, uri.withReplicas(), member, plain, plain.withReplicas(), readOnly}
}

func (s *shardSet) master() *servers.Server { return s.cluster.Masters[0] }

func (s *shardSet) failover(t *testing.T, _ *network) {
	replica := s.cluster.Replicas[0]
	require.NoError(t, replica.Client.ClusterFailover(t.Context()).Err())
	awaitInfo(t, replica, "role:master")
}

// moveName replaces a member as ElastiCache does, so that the old one answers MOVED to its own
// name. It needs Valkey 9, where the port for clients can differ from the port for replication.
func (s *shardSet) moveName(t *testing.T, n *network) {
	replica := s.cluster.Replicas[0]
	err := replica.Client.ConfigSet(t.Context(), "cluster-announce-client-port", fmt.Sprint(s.master().Port)).Err()
	require.NoError(t, err)
	s.failover(t, n)
	require.Eventually(t, func() error {
		err := s.master().Client.Get(t.Context(), recoveryTag).Err()
		if to, moved := redis.IsMovedError(err); !moved || to != nameOf(s.master()) {
			return fmt.Errorf("the old master replies %v, want MOVED to %s", err, nameOf(s.master()))
		}
		return nil
	})
	time.Sleep(nameDelay)
	n.move(s.master(), replica)
}

// scaleOut calls check while the new shard has the keys but no slot, so that only ASK leads to it.
func (s *shardSet) scaleOut(t *testing.T, check func()) {
	s.added = s.cluster.AddShard(t)
	migration := s.cluster.MigrateTo(t, recoveryTag, s.added)
	migration.MoveKeys(t)
	require.ErrorContains(t, s.master().Client.Get(t.Context(), recoveryTag).Err(), "ASK ")
	check()
	migration.Finish(t)
}

func (s *shardSet) scaleIn(t *testing.T) {
	s.cluster.MigrateTo(t, recoveryTag, s.master()).Finish(t)
	s.cluster.RemoveShard(t, s.added)
}

// replicationOffset returns how much of the replication stream s has written or applied.
func replicationOffset(t *testing.T, s *servers.Server) int {
	t.Helper()
	info := s.Client.InfoMap(t.Context(), "replication")
	require.NoError(t, info.Err())
	offset, err := strconv.Atoi(info.Item("Replication", "master_repl_offset"))
	require.NoError(t, err)
	return offset
}

func pauseWrites(t *testing.T, s *servers.Server, d time.Duration) {
	t.Helper()
	require.NoError(t, s.Client.Do(t.Context(), "CLIENT", "PAUSE", d.Milliseconds(), "WRITE").Err())
}

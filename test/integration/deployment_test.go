package integration

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A testbed is the servers that all deployments share. Every master has one replica.
type testbed struct {
	sentinels *servers.Sentinels
	cluster   *servers.Cluster
}

// The masters of a testbed. The second is only used by its address.
const (
	sentinelMaster = "managed"
	plainMaster    = "plain"
)

func (b *testbed) addr() string { return b.sentinels.Groups[1].Servers[0].Addr }

func (b *testbed) sentinel() redlock.Node {
	return redlock.Node{Sentinels: b.sentinels.Addrs(), Master: sentinelMaster}
}

func (b *testbed) client(protocol int) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: b.addr(), Protocol: protocol})
}

func (b *testbed) failoverOptions() *redis.FailoverOptions {
	return &redis.FailoverOptions{SentinelAddrs: b.sentinels.Addrs(), MasterName: sentinelMaster}
}

func clusterClient(c *servers.Cluster) *redis.ClusterClient {
	return redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
}

// An interfaceClient is a wrapper that hides the type of its client.
type interfaceClient struct{ redis.UniversalClient }

// A deployment returns the nodes of a new manager. Each is a Node, a client, a URI or a mapping.
type deployment func() []any

// deployments returns one deployment for each kind of node.
func (b *testbed) deployments() map[string]deployment {
	return map[string]deployment{
		"direct":          func() []any { return []any{b.addr()} },
		"sentinel":        func() []any { return []any{b.sentinel()} },
		"client-resp3":    func() []any { return []any{b.client(3)} },
		"failover-client": func() []any { return []any{redis.NewFailoverClient(b.failoverOptions())} },
		"failover-cluster-client": func() []any {
			options := b.failoverOptions()
			options.RouteRandomly = true
			return []any{redis.NewFailoverClusterClient(options)}
		},
		"cluster-client": func() []any { return []any{clusterClient(b.cluster)} },
		"cluster-uri":    func() []any { return []any{b.cluster.URI()} },
		"mixed-quorum":   func() []any { return []any{b.client(3), b.sentinel(), b.cluster.URI()} },
	}
}

func (d deployment) config(t *testing.T) redlock.Config {
	t.Helper()
	var cfg redlock.Config
	for _, v := range d() {
		switch v := v.(type) {
		case redlock.Node:
			cfg.Nodes = append(cfg.Nodes, v)
		case redis.UniversalClient:
			cfg.Nodes = append(cfg.Nodes, borrow(t, v))
		default:
			cfg.Nodes = append(cfg.Nodes, parse(t, v))
		}
	}
	return cfg
}

func (d deployment) open(t *testing.T, opts ...redlock.Option) *redlock.Manager {
	t.Helper()
	return openConfig(t, patient(d.config(t)), opts...)
}

// withReplicas returns the nodes of a new manager, with Replicas set.
func (d deployment) withReplicas(t *testing.T, replicas int) []redlock.Node {
	t.Helper()
	nodes := d.config(t).Nodes
	for i := range nodes {
		nodes[i].Replicas = replicas
	}
	return nodes
}

// run tests all behaviors. Each uses its test name as the resource.
func (d deployment) run(t *testing.T) {
	for name, behavior := range behaviors {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			behavior(t, d)
		})
	}
}

// testDeployments tests all behaviors on the deployments that of returns for a new testbed.
func testDeployments(t *testing.T, of func(*testbed) map[string]deployment) {
	t.Helper()
	onEachKind(t, servers.Flavors(), func(t *testing.T, kind servers.Kind) {
		masters := []string{sentinelMaster, plainMaster}
		b := &testbed{
			sentinels: servers.StartSentinels(t, kind, servers.SentinelOptions{Masters: masters}),
			cluster:   servers.StartCluster(t, kind, servers.ClusterOptions{}),
		}
		for name, d := range of(b) {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				d.run(t)
			})
		}
	})
}

// Every kind of node has every behavior.
func TestDeployment_Behaviors(t *testing.T) {
	t.Parallel()
	testDeployments(t, (*testbed).deployments)
}

//go:build full

package integration

import (
	"testing"

	"github.com/redis/go-redis/v9"
)

// Wrappers that applications put around their clients.
type (
	embeddedClient  struct{ *redis.Client }
	embeddedCluster struct{ *redis.ClusterClient }
)

// variants returns the other ways to configure each kind of node.
func (b *testbed) variants() map[string]deployment {
	return map[string]deployment{
		"client-resp2": func() []any { return []any{b.client(2)} },
		"cluster-client-readonly": func() []any {
			options := &redis.ClusterOptions{Addrs: b.cluster.Addrs(), ReadOnly: true, Protocol: 2}
			return []any{redis.NewClusterClient(options)}
		},
		"embedded-client":     func() []any { return []any{embeddedClient{b.client(3)}} },
		"embedded-cluster":    func() []any { return []any{embeddedCluster{clusterClient(b.cluster)}} },
		"interface-client":    func() []any { return []any{interfaceClient{b.client(3)}} },
		"interface-cluster":   func() []any { return []any{interfaceClient{clusterClient(b.cluster)}} },
		"cluster-mapping":     func() []any { return []any{map[string]any{"cluster": b.cluster.Addrs()}} },
		"cluster-master-uri":  func() []any { return []any{b.cluster.Masters[0].URI()} },
		"cluster-replica-uri": func() []any { return []any{b.cluster.Replicas[0].URI()} },
	}
}

// The behaviors do not depend on how a node is written, or on the protocol or wrapper of a client.
func TestDeployment_Variants(t *testing.T) {
	t.Parallel()
	testDeployments(t, (*testbed).variants)
}

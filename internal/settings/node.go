package settings

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"path"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Node describes a Redis server, a Sentinel-managed master or a cluster. Its fields
// must match those of redlock.Node, which documents them, so that the two types are
// convertible.
type Node struct {
	Host               string
	Port               int // 0 means 6379
	Socket             string
	DB                 int
	Username, Password string
	Credentials        func(ctx context.Context) (username, password string, err error)
	Dialer             func(ctx context.Context, network, address string) (net.Conn, error)
	TLS                bool
	TLSConfig          *tls.Config
	ServerName         string

	Sentinels                          []string
	Master                             string
	SentinelUsername, SentinelPassword string
	SentinelTLS                        bool
	SentinelPlaintext                  bool

	Cluster []string

	Replicas       int
	ConnectTimeout time.Duration // 0 means the default
	ClientName     string
	Client         redis.UniversalClient
	ImplicitHost   bool

	NodeKeys
}

// Name returns the name of the node in errors and logs. It contains no secret.
func (n *Node) Name() string {
	network, address, db := n.Place()
	switch {
	case len(n.Sentinels) > 0:
		return "sentinel:" + n.Master
	case len(n.seeds()) > 0:
		return "cluster:" + address
	case network == "unix":
		return "unix:" + address
	case db != 0:
		return address + "/" + strconv.Itoa(db)
	}
	return address
}

// Place returns the node's network, address and database. For an existing
// client they come from its options, if it exposes them. The address of a
// cluster is its first seed.
func (n *Node) Place() (network, address string, db int) {
	if seeds := n.seeds(); len(seeds) > 0 {
		return "tcp", withoutSecrets(seeds[0]), 0
	}
	if client, ok := n.Client.(interface{ Options() *redis.Options }); ok {
		opts := client.Options()
		return opts.Network, withoutSecrets(opts.Addr), opts.DB
	}
	switch {
	case n.Client != nil:
		return "tcp", "client", 0
	case n.Socket != "":
		return "unix", n.Socket, n.DB
	}
	return "tcp", joinHostPort(n.Host, cmp.Or(n.Port, defaultRedisPort)), n.DB
}

// withoutSecrets strips the parts that can hold a password from a client's
// address, which may be a whole URI by mistake.
func withoutSecrets(address string) string {
	afterUserinfo := address[strings.LastIndexByte(address, '@')+1:]
	address, _, _ = strings.Cut(afterUserinfo, "?")
	return address
}

// CheckDistinct returns an error if two nodes refer to the same server, which
// would then vote twice. It compares settings only and resolves no names.
func CheckDistinct(nodes []Node) error {
	seen := make(map[any]int)
	for i := range nodes {
		for _, server := range nodes[i].identities() {
			if first, ok := seen[server]; ok && first != i {
				return duplicateError(nodes, first, i)
			}
			seen[server] = i
		}
	}
	return nil
}

func duplicateError(nodes []Node, first, second int) error {
	field := AtIndex("nodes", second)
	if nodes[first].Cluster != nil || nodes[second].Cluster != nil {
		return errorf(field, "same cluster as nodes[%d]; a cluster has one vote, "+
			"so list its seeds in one node: redis+cluster://host1:port,host2:port", first)
	}
	return errorf(field, "same server as nodes[%d]; nodes must be independent", first)
}

// identities returns comparable values that identify the node's server. They
// omit the database, because the databases of one server fail together.
func (n *Node) identities() (ids []any) {
	switch {
	case n.Client != nil && reflect.ValueOf(n.Client).Comparable():
		return []any{n.Client}
	case n.Socket != "":
		return []any{path.Clean(n.Socket)}
	case n.Host != "":
		return []any{joinHostPort(canonicalHost(n.Host), cmp.Or(n.Port, defaultRedisPort))}
	}
	for _, address := range n.Sentinels {
		ids = append(ids, n.Master+" "+strings.ToLower(address))
	}
	for _, address := range n.Cluster {
		host, port, _ := splitHostPort(address) // validated by build
		ids = append(ids, net.JoinHostPort(canonicalHost(host), port))
	}
	return ids
}

func canonicalHost(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// Package settings turns what users write about their servers into nodes that
// can be dialled, or into an error that names the setting that is wrong. Every
// form of a node ends in one table of settings (draft) and one check.
package settings

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"path"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const redisPort, sentinelPort = 6379, 26379 // where an address has none

// Node is one server, or one master that Sentinel names. It has the fields of the
// Node that users see, so that one can be converted to the other.
type Node struct {
	Host               string
	Port               int // 0: 6379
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

	Replicas       int
	ConnectTimeout time.Duration // 0: the library's own
	ClientName     string
	Client         redis.UniversalClient
}

// Error names a setting that is wrong. Neither part ever repeats text that was
// given: it may be a password in the wrong place.
type Error struct{ Field, Msg string }

func (e *Error) Error() string { return e.Field + ": " + e.Msg }

// errorf makes an Error. All of them say "expected WHAT, got WHAT", or "expected
// WHAT, but WHY": the format is what follows the first word.
func errorf(field, format string, args ...any) *Error {
	return &Error{Field: field, Msg: "expected " + fmt.Sprintf(format, args...)}
}

// inside is where a setting stands.
func inside(at, key string) string { return strings.Trim(at+"."+key, ".") }

// AtIndex is where an element of a list stands.
func AtIndex(list string, i int) string { return fmt.Sprintf("%s[%d]", list, i) }

// Name is what the node is called in errors and logs. It holds no secret.
func (n *Node) Name() string {
	network, address, db := n.Place()
	switch {
	case len(n.Sentinels) > 0:
		return "sentinel:" + n.Master
	case network == "unix":
		return "unix:" + address
	case db != 0:
		return address + "/" + strconv.Itoa(db)
	}
	return address
}

// Place is where a node is dialled, or a client says that it connects, and the database.
func (n *Node) Place() (network, address string, db int) {
	if client, ok := n.Client.(interface{ Options() *redis.Options }); ok {
		opts := client.Options()
		// Some put a whole URI here: only its host may be shown.
		address, _, _ = strings.Cut(opts.Addr[strings.LastIndexByte(opts.Addr, '@')+1:], "?")
		return opts.Network, address, opts.DB
	}
	switch {
	case n.Client != nil:
		return "tcp", "client", 0
	case n.Socket != "":
		return "unix", n.Socket, n.DB
	}
	return "tcp", joinPort(n.Host, cmp.Or(n.Port, redisPort)), n.DB
}

func joinPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// TLSFor is what the server at host is spoken to with; nil for plain text.
func (n *Node) TLSFor(host string) *tls.Config {
	return n.tlsClient(cmp.Or(n.ServerName, host), n.TLS || n.TLSConfig != nil)
}

// SentinelTLSFor is TLSFor of a Sentinel. Most have certificates for their own names.
func (n *Node) SentinelTLSFor(host string) *tls.Config {
	if _, err := netip.ParseAddr(host); err == nil {
		host = cmp.Or(n.ServerName, host)
	}
	return n.tlsClient(host, n.SentinelTLS)
}

func (n *Node) tlsClient(host string, wanted bool) *tls.Config {
	if !wanted {
		return nil
	}
	config := cmp.Or(n.TLSConfig, new(tls.Config)).Clone()
	config.ServerName = cmp.Or(config.ServerName, host)
	config.MinVersion = max(config.MinVersion, tls.VersionTLS12)
	return config
}

// CheckDistinct finds two nodes that are one server, where their settings tell.
func CheckDistinct(nodes []Node) error {
	taken := make(map[any]int)
	for i := range nodes {
		for _, server := range nodes[i].servers() {
			if first, ok := taken[server]; ok && first != i {
				return errorf(AtIndex("nodes", i), "a server of its own, got the same server as nodes[%d]", first)
			}
			taken[server] = i
		}
	}
	return nil
}

// servers are what no other node may have too. Databases of one server fail
// together, so they make no difference.
func (n *Node) servers() (servers []any) {
	host := strings.ToLower(strings.TrimSuffix(n.Host, "."))
	if ip, err := netip.ParseAddr(n.Host); err == nil {
		host = ip.Unmap().String()
	}
	switch {
	case n.Client != nil && reflect.ValueOf(n.Client).Comparable():
		return []any{n.Client}
	case n.Socket != "":
		return []any{path.Clean(n.Socket)}
	case n.Host != "":
		return []any{joinPort(host, cmp.Or(n.Port, redisPort))}
	}
	for _, address := range n.Sentinels {
		servers = append(servers, n.Master+" "+strings.ToLower(address))
	}
	return servers
}

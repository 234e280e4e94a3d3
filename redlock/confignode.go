package redlock

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/settings"
)

// Node is one server, or one master that Sentinel names. In JSON and YAML it is
// a URI, a pair [host, port] or a mapping; see [ParseNodes].
//
// Printed, logged or encoded, a Node leaves its credentials out. A struct of
// the caller's own that keeps one in an unexported field has to see to that
// itself: package fmt calls no method of such a field.
type Node struct {
	Host   string // a name, an IPv4 address, or an IPv6 address without brackets
	Port   int    // Defaults to 6379.
	Socket string // the absolute path of a unix socket, in place of Host and Port
	DB     int    // the number of the database

	Username, Password string

	// Credentials is asked at each connection, in place of Username and
	// Password. It must return when ctx ends.
	Credentials func(ctx context.Context) (username, password string, err error)

	// Dialer opens the connections to the node and its Sentinels, through a
	// tunnel say. It must return when ctx ends: connecting has taken too long.
	// What it returns must heed deadlines; TLS is spoken inside of it. Errors
	// and logs repeat what it fails with. Two nodes cannot have one address,
	// Dialer or not. Defaults to that of a [net.Dialer].
	Dialer func(ctx context.Context, network, address string) (net.Conn, error)

	TLS        bool
	TLSConfig  *tls.Config // implies TLS
	ServerName string      // in the server's certificate, where TLSConfig names none. Defaults to the host.

	// Sentinels are asked for the address of Master, in place of Host and Port.
	// Each is host:port. The port defaults to 26379.
	Sentinels                          []string
	Master                             string // the name that Sentinel knows it by
	SentinelUsername, SentinelPassword string

	// SentinelTLS is TLS with the Sentinels. It uses the roots and certificates
	// of TLSConfig, which implies TLS with the master too.
	SentinelTLS bool

	// Replicas is how many replicas must have confirmed what a grant, an Extend
	// or the removal of an expiry has written (WAIT) before this node's vote
	// counts. Only all replicas of the master close the gap of a failover, and
	// a promoted one whose clock is ahead still ends locks earlier by that
	// difference. Defaults to none.
	Replicas int

	ConnectTimeout time.Duration // of dialling and logging in together. Defaults to 2s.
	ClientName     string        // for CLIENT LIST

	Client redis.UniversalClient // in place of all other fields; see the function Client
}

// Addr is the node at host and port. An IPv6 host is written without brackets.
func Addr(host string, port int) Node { return Node{Host: host, Port: port} }

// Client makes a node of a client that stays the caller's: its settings, hooks
// and pool are used as they are, and it is never closed. It must talk to a
// single server: a Cluster or Ring client is a *ConfigError from [New].
func Client(client redis.UniversalClient) Node {
	if client == nil {
		client = (*redis.Client)(nil) // which is not the same as none
	}
	return Node{Client: client}
}

// ParseNode reads a URI, host:port, or the absolute path of a unix socket:
//
//	redis://user:password@host:6379/2?timeout=1.5
//	rediss://host?ssl_ca_certs=/etc/ssl/redis-ca.pem
//	unix:///run/redis.sock?db=1
//	redis://:password@sentinel1:26379,sentinel2:26379/5?master=leader
//
// The query takes the settings of a mapping, see [ParseNodes], and those of
// go-redis, of which only dial_timeout and client_name have an effect. All
// parts are percent-decoded. A setting that is unknown, blank or given twice is
// an error. Every error is a *ConfigError.
func ParseNode(uri string) (Node, error) {
	n, err := settings.ParseNode(uri, "node")
	return Node(n), configError(err)
}

// ParseNodes reads nodes from whatever a program or a loader of configuration
// has them in: a single node, or a slice of any type. A node is a URI as for
// [ParseNode], a pair of host and port, a mapping, a [Node] or a client as for
// [Client]; forms can be mixed. What was read from JSON or YAML into an any is
// taken as it is, and so is a [json.RawMessage].
//
// A string is the form of an environment variable: nodes are separated by white
// space, or by a comma that a scheme or a slash follows. Where there is no
// scheme, every comma separates.
//
// The keys of a mapping are host, port, socket, db, username, password, timeout
// (of connecting: seconds or a duration), ssl or tls, ssl_cert_reqs,
// ssl_ca_certs, ssl_certfile, ssl_keyfile, tls_server_name (where the certificate
// holds another name than the address), sentinels, master, sentinel_username,
// sentinel_password, sentinel_tls, replicas and client_name.
// With a master, host and port are those of a Sentinel. The keys encoding,
// minsize and maxsize are checked and ignored.
//
// Every error is a *ConfigError whose Field says where: nodes[2].port.
func ParseNodes(v any) ([]Node, error) {
	parsed, err := settings.ParseNodes(v)
	return nodesOf(parsed), configError(err)
}

func nodesOf(all []settings.Node) (nodes []Node) {
	for _, n := range all {
		nodes = append(nodes, Node(n))
	}
	return nodes
}

// configError makes a *ConfigError of what the settings say of themselves.
func configError(err error) error {
	if bad, ok := errors.AsType[*settings.Error](err); ok {
		return (*ConfigError)(bad)
	}
	return err
}

// nodeNames are the names of a manager's nodes. Those that have the same one,
// as two Sentinels' masters may, are told apart by their places.
func nodeNames(nodes []Node) []string {
	names, many := make([]string, len(nodes)), make(map[string]int)
	for i := range nodes {
		names[i] = nodes[i].String()
		many[names[i]]++
	}
	for i, name := range names {
		if many[name] > 1 {
			names[i] = name + " (" + settings.AtIndex("nodes", i) + ")"
		}
	}
	return names
}

// invalidNode is all that is shown of a Node that is not valid: it may hold a
// password in any field.
const invalidNode = "invalid node"

// String is what the node is called in errors and logs: host:port[/db],
// unix:path, sentinel:master, or a client's own address.
func (n Node) String() string {
	valid, err := settings.ParseNode(n, "")
	if err != nil {
		return invalidNode
	}
	return valid.Name()
}

// Format prints String with every verb, so that none shows a password.
func (n Node) Format(f fmt.State, verb rune) { formatAs(f, verb, n.String()) }

// LogValue is String.
func (n Node) LogValue() slog.Value { return slog.StringValue(n.String()) }

// nodeList is read from whatever ParseNodes takes.
type nodeList []Node

// Set is for package settings.
func (l *nodeList) Set(given any) (err error) {
	*l, err = ParseNodes(given)
	return err
}

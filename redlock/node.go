package redlock

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/settings"
)

// A Node describes one member of the quorum: a Redis server, a Sentinel-managed
// master or a Redis Cluster. In JSON and YAML it is a URI, a [host, port] pair
// or a mapping; see [ParseNodes].
//
// Credentials are omitted when a Node is printed, logged or encoded. The
// exception is a Node in an unexported field of another struct, which package
// fmt prints without calling its methods.
//
// To notice a new master, the manager asks the Sentinels every second, or looks up the host name every
// 5 seconds. That lookup does not help with a virtual IP or a Kubernetes service, which keep their address,
// nor with a Client, a Cluster or a Dialer. While a Client reaches both masters, it may be mistaken for a load
// balancer, and lose its vote.
type Node struct {
	Host   string // host name, IPv4 address, or IPv6 address without brackets
	Port   int    // Defaults to 6379.
	Socket string // absolute path of a Unix socket; replaces Host and Port
	DB     int    // database number

	// Username and Password authenticate connections to the server.
	Username, Password string

	// Credentials, if set, is called for each new connection. It must return when
	// ctx is done. It cannot be combined with Username or Password.
	//
	// If it fails, the node counts as down, and the manager keeps trying to connect.
	// ctx ends after ConnectTimeout, so fetch a slow token beforehand, and return it
	// from a cache. On a cluster, go-redis may also call it with a later deadline or
	// none, so give it its own timeout there.
	//
	// Its errors appear in errors and logs. If one wraps a [net/url.Error], they show
	// only the scheme and the host of the URL. A URL in plain text is not shortened,
	// so wrap errors with %w.
	// [errors.As] finds neither that url.Error nor a [net.Error], but it does find
	// the other errors around the request and inside it, which may show the whole URL.
	Credentials func(ctx context.Context) (username, password string, err error)

	// Dialer opens connections to the node, including its Sentinels or cluster
	// members, for example through a tunnel. It must return when ctx is done.
	// TLS, if enabled, is layered on top. Nodes need distinct addresses even if
	// their Dialers differ. Defaults to a [net.Dialer].
	//
	// # Deadlines
	//
	// Its connections must obey deadlines. If their deadline methods do nothing, the
	// node may never recover from a stall.
	//
	// # SSH tunnels
	//
	// The connections of an SSH client refuse deadlines, so relay each one through a
	// [net.Pipe], which obeys them:
	//
	//	near, far := net.Pipe()
	//	go func() { io.Copy(conn, far); conn.Close() }()
	//	go func() { io.Copy(far, conn); far.Close() }()
	//	return near, nil
	//
	// An SSH client does not reconnect. Replace it when its Wait method returns, or
	// when a keepalive gets no reply within a few seconds. Do not close the SSH client
	// when a dial fails, or one node that is down cuts off the others.
	//
	// # Errors
	//
	// Its errors appear in errors and logs. A network error is shortened to its
	// cause, so a tunnel that is down can look like a server that is down.
	Dialer func(ctx context.Context, network, address string) (net.Conn, error)

	TLS bool // enables TLS

	// TLSConfig, if non-nil, enables and configures TLS.
	//
	// A GetClientCertificate function that reads files should fall back to the last
	// good pair of certificate and key. If it returns the error of crypto/tls for a
	// half-written pair, calls fail with a [*ConfigError], which ends an election.
	TLSConfig *tls.Config

	// ServerName is the name expected in the server's certificate, unless TLSConfig
	// sets one. Defaults to the host.
	ServerName string

	// Sentinels lists the host:port addresses of the Sentinels that monitor Master.
	// It replaces Host and Port. The port defaults to 26379.
	Sentinels                          []string
	Master                             string // master name in the Sentinel configuration
	SentinelUsername, SentinelPassword string // credentials for the Sentinels

	// SentinelTLS enables TLS for connections to the Sentinels. They use the root
	// CAs and certificates of TLSConfig; note that setting TLSConfig also enables
	// TLS for the master.
	SentinelTLS bool

	// SentinelPlaintext lets SentinelPassword be sent unencrypted although the master has TLS,
	// which [New] otherwise refuses. Parsing sets it for an explicit sentinel_tls=false.
	SentinelPlaintext bool

	// Cluster lists host:port seed addresses of a Redis Cluster, from which the
	// other members are discovered. It replaces Host and Port. The port defaults to
	// 6379. The whole cluster has one vote. It cannot be combined with DB, the
	// Sentinel fields or [Config.RestartGuard]. A Host that turns out to be a
	// member of a cluster is used as its only seed.
	//
	// While a slot migrates, an acquisition there with [WithFence] or [WithShared], which need several keys, is
	// retried for about 3s and then fails. A longer [WithWait] extends that.
	//
	// If one master hangs, the locks of a healthy master can expire in two cases. The first is a slot that is
	// migrating to the hung master. The second is a wrapper that hides your cluster client in a field instead of
	// embedding it. In the first seconds of the hang, thousands of calls for the hung master can also exhaust
	// the concurrency limit of the [Manager].
	Cluster []string

	// Replicas is the number of replicas that must acknowledge a write (WAIT)
	// before this node counts toward the quorum. It applies to acquiring a lock,
	// extending it and removing its expiry. A lock is certain to survive a failover
	// only if all replicas acknowledged it. Even then it expires early on a
	// promoted replica whose clock is ahead. Defaults to none.
	//
	// It also keeps a master that is cut off from its replicas from granting locks,
	// which [Config.RestartGuard] does not. Give each master two replicas, and set
	// Replicas to 1. Outside a cluster, if a master has more than two, require all but
	// one, or a planned failover can give two holders. A majority is not enough.
	Replicas int

	// ConnectTimeout limits dialing plus authentication. Defaults to 2s.
	//
	// Each second that you add also delays the failure of an attempt on an unresponsive
	// server by a second. If a host name has two addresses of the same IP version, and
	// the first is unresponsive, the second is tried only with a timeout above 2s, such
	// as 3s, because Go gives each address at least 2s.
	ConnectTimeout time.Duration

	ClientName string // connection name shown by CLIENT LIST

	// Client is an existing client; see [Client]. It excludes all other fields
	// except Replicas and ConnectTimeout.
	Client redis.UniversalClient

	// ImplicitHost is for packages built on this one, such as the redlock command. Parsing sets it if
	// the input had no host and localhost was assumed. Here, its only effect is that [New] logs a warning.
	ImplicitHost bool

	// NodeKeys lets [New] refuse a setting that a decoder has dropped. It is not for use by programs.
	settings.NodeKeys `mapstructure:",squash" koanf:",squash" yaml:",inline" ignored:"true"`
}

// Addr returns the Node at host and port. Write an IPv6 host without brackets.
func Addr(host string, port int) Node { return Node{Host: host, Port: port} }

// Client returns a Node that uses an existing go-redis client, including its
// options, hooks and connection pool. The Manager never closes the client.
//
// The client can be a plain, failover or cluster client, or a wrapper that
// embeds one. [New] returns a [*ConfigError] for a Ring, a MultiDBClient or an
// AutoPipeliner.
//
// Commands are sent in pipelines, and no connection is reserved. Hooks do not receive the caller's context, and must
// not repeat commands.
//
// The pool reconnects without notice, so the Manager sends INFO to detect a restart or a
// failover: with every pipeline that acquires, and as two commands once a second while a
// lock is held. On a cluster, those are one EVAL for each master. Hooks and a Limiter see them.
//
// # Rewritten and moved keys
//
// A hook that rewrites keys must be the same in every process, and must rewrite all keys of both EVAL and EVALSHA, or
// there can be two holders. With any cluster client, including one for Sentinel from NewFailoverClusterClient, use
// [Config.KeyPrefix] instead of such a hook.
//
// In EVAL and EVALSHA, the number of keys is a string. A hook that expects an int
// panics, or leaves those keys as they are. Stop all processes before you correct
// it or otherwise change which keys it rewrites, or there can be two holders.
//
// [Manager.List], [Manager.ListAll] and [Manager.ForceUnlockAll] miss the locks
// whose keys a hook has rewritten, and return no error.
//
// A ClusterSlots function must be safe for concurrent use. A client that uses one
// to shard keys over standalone servers is safe only while no slot moves without
// its keys. With several servers, it has no grace period. In a quorum, it loses its vote in most extensions. With
// Replicas, it is refused.
//
// # Missing the grace period
//
// A holder that misses the grace period of a new server can overlap with the next holder.
//
// A wrapper that hides its client in a field can lock, but the Manager cannot
// make a failover client behind it check its master. On a cluster, such a wrapper
// supports neither [Node.Replicas] nor [Manager.ForceUnlockAll], and has no grace period.
//
// A cluster client can wait 25s for the slot map of an unresponsive member. If a shard is down meanwhile, the Manager
// uses a stand-in client with the same options, until yours has ended that reload. Wrappers, and hooks that you have
// added to your client or its members, miss those commands. A DialHook may add TLS, so the stand-in sends credentials
// on a connection only after Redis has answered a PING there.
//
// The EVAL that reads INFO also returns its key, even if INFO is denied. There is no stand-in until a key has come
// back, or once a hook or a wrapper has changed one. Nor can a stand-in help if your client has ClusterSlots, if it
// connects only through a DialHook, or if all masters and seeds are silent. In all these cases, a holder can miss the
// grace period of the next master. Your client waits for its ReadTimeout, which is 5s by default, and forever with -1.
// With a MaxRetries of 3, it waits up to four times its ReadTimeout. Allow for that in the TTL, or use a URI.
// A hook that rewrites only some keys can go unnoticed, and the stand-in then gives two holders.
//
// An open circuit breaker in a cluster client's hook blocks the checks, so a holder can miss the grace period.
//
// # Pools, limiters and circuit breakers
//
// Calls wait while the pool is full. With a PipelinePoolSize of -1, renewals share the pool with your own
// commands, so blocking commands such as BLPOP must leave a connection free.
//
// Calls also wait while the client's Limiter refuses them. If a hook reads the arguments of commands, as
// redisotel does, the call can fail with the Limiter's error instead.
//
// A circuit breaker should not count error replies, which implement [redis.Error], as failures, or it can stay
// open on a healthy server. For example, a server that has restarted replies NOSCRIPT until it has the scripts
// again, and an ACL user without channels gets NOPERM or a similar error while callers wait for a lock.
//
// # Connections
//
// The Manager also calls the NewClient function of a cluster client's options, for clients that it later closes. That
// function must be safe for concurrent use, and return a new client each time.
//
// A credentials provider needs its own timeout, because go-redis may call it without a deadline.
//
// With TLS or on Windows, go-redis does not notice that the server has closed an idle connection. With
// [Config.NodeTimeout], the next TryLock or release then fails. A ConnMaxIdleTime below the server's idle
// timeout prevents that.
//
// A Manager for each request works on a shared client, but is slower than one for the process. Close it, or it
// keeps dialing a server that is down until it is garbage collected.
func Client(client redis.UniversalClient) Node {
	if client == nil {
		client = (*redis.Client)(nil) // a typed nil, so that New reports a nil client
	}
	return Node{Client: client}
}

// ParseNode parses a URI, host:port, or the absolute path of a Unix socket:
//
//	redis://user:password@host:6379/2?timeout=1.5
//	rediss://host?ssl_ca_certs=/etc/ssl/redis-ca.pem
//	unix:///run/redis.sock?db=1
//	redis://:password@sentinel1:26379,sentinel2:26379/5?master=leader
//	redis+sentinel://:password@sentinel1:26379,sentinel2:26379/leader/5
//	redis+cluster://:password@seed1:7000,seed2:7000
//
// The query accepts the mapping keys listed at [ParseNodes], except host, port,
// socket and sentinels. It also accepts the go-redis option dial_timeout. Other
// go-redis options, such as pool_size and read_timeout, are validated and
// ignored. All parts of a URI are percent-decoded.
//
// With master_name instead of master, the URI is a go-redis failover URI: its
// userinfo authenticates to the Sentinels, the username and password parameters
// to the master, each addr adds a Sentinel, and rediss enables TLS for both.
//
// If the scheme ends in +sentinel or -sentinel, the hosts are Sentinels, the
// userinfo authenticates to the master, and rediss enables TLS for both. The
// master name is in the path or, as in Lettuce, in the fragment or the parameter
// sentinelMasterId. With a plain rediss scheme and master, only the master uses
// TLS. The parameter sentinel_tls overrides any of these for the Sentinels.
//
// A URI names a cluster if its scheme ends in +cluster or it has cluster=true.
// So does a go-redis cluster URI, in which each addr adds a seed.
//
// An unknown, empty or repeated setting is an error. All errors are of type
// [*ConfigError].
//
// A number in dial_timeout always means seconds, as in go-redis.
func ParseNode(uri string) (Node, error) {
	n, err := settings.ParseNode(uri, "node")
	return Node(n), configError(err)
}

// ParseNodes parses a single node or a slice of nodes. Each node is a string
// accepted by [ParseNode], a [host, port] pair, a mapping, a [Node], or a
// client accepted by [Client]. The forms can be mixed. The argument may also be
// a [json.RawMessage], or the result of decoding JSON or YAML into an any.
//
// A single string, such as an environment variable, can list several nodes.
// They are separated by white space, or by a comma followed by a scheme or a
// slash. If the string contains no scheme, every comma is a separator. One
// trailing comma is ignored, except in a password parameter. Each node may be in
// quotes, and the list in brackets. In such a string, a node needs its scheme if it
// contains @, or follows a node that ends with a password parameter.
//
// A mapping accepts these keys:
//
//   - Address: host, port, socket, db.
//   - Authentication: username, password.
//   - Connection: client_name, timeout (for connecting; a duration, or a number
//     of seconds below 1000).
//   - TLS: tls or ssl, ssl_cert_reqs, ssl_ca_certs, ssl_certfile, ssl_keyfile,
//     skip_verify, tls_server_name (see [Node.ServerName]).
//   - Sentinel: sentinels, master or master_name, sentinel_username,
//     sentinel_password, sentinel_tls.
//   - Cluster: cluster (a list of seeds, or true if host is a seed).
//   - Replication: replicas.
//   - Validated but ignored: encoding, minsize, maxsize.
//
// The client certificate and its key are read again for each new connection, so
// that a renewal takes effect. While the files are missing or do not match, the
// last good pair is used. The file in ssl_ca_certs is read only once.
//
// If master is set, host and port are the address of a Sentinel.
//
// All errors are of type [*ConfigError], with a Field such as nodes[2].port.
//
// The key skip_verify turns verification off, whatever ssl_cert_reqs says. A program that replaces the
// Certificates of a node with ssl_certfile must also set TLSConfig.GetClientCertificate to nil.
func ParseNodes(v any) ([]Node, error) {
	parsed, err := settings.ParseNodes(v)
	return nodesOf(parsed), configError(err)
}

// nodesOf converts parsed nodes to the public type.
func nodesOf(all []settings.Node) (nodes []Node) {
	for _, n := range all {
		nodes = append(nodes, Node(n))
	}
	return nodes
}

// nodeNames returns a unique name for each node. Duplicates, such as masters
// with the same name in two Sentinel deployments, get their index as a suffix.
func nodeNames(nodes []Node) []string {
	names := make([]string, len(nodes))
	count := make(map[string]int)
	for i := range nodes {
		names[i] = nodes[i].String()
		count[names[i]]++
	}
	for i, name := range names {
		if count[name] > 1 {
			names[i] = name + " (" + settings.AtIndex("nodes", i) + ")"
		}
	}
	return names
}

// invalidNode is printed instead of an invalid Node, any field of which may
// hold a misplaced password.
const invalidNode = "invalid node"

// String returns the name of the node in errors and logs: host:port[/db],
// unix:path, sentinel:master, cluster:seed, or the address of its client.
func (n Node) String() string {
	valid, err := settings.ParseNode(n, "")
	if err != nil {
		return invalidNode
	}
	return valid.Name()
}

// Format implements [fmt.Formatter]. Every verb prints [Node.String], so none
// reveals a password.
func (n Node) Format(f fmt.State, verb rune) { formatAs(f, verb, n.String()) }

// LogValue implements [slog.LogValuer]. It returns [Node.String].
func (n Node) LogValue() slog.Value { return slog.StringValue(n.String()) }

// UnmarshalJSON decodes a URI, a [host, port] pair or a mapping; see
// [ParseNodes]. All errors are of type [*ConfigError].
func (n *Node) UnmarshalJSON(data []byte) error {
	value, err := settings.DecodeJSON(data, "node")
	if err != nil {
		return configError(err)
	}
	return n.set(value)
}

// UnmarshalYAML decodes a YAML value by the rules of [Node.UnmarshalJSON].
func (n *Node) UnmarshalYAML(unmarshal func(any) error) error {
	value, err := settings.Decode(unmarshal, "node")
	if err != nil {
		return configError(err)
	}
	return n.set(value)
}

// set replaces n with a decoded node. On error, n is unchanged.
func (n *Node) set(value any) error {
	if value == nil {
		return nil
	}
	parsed, err := settings.ParseNode(value, "node")
	if err != nil {
		return configError(err)
	}
	*n = Node(parsed)
	return nil
}

// MarshalJSON encodes the node as a mapping that [Node.UnmarshalJSON] accepts.
// It omits usernames, passwords, Credentials, Dialer and the contents of
// TLSConfig. A node created by [Client] is encoded by name and cannot be
// decoded.
func (n Node) MarshalJSON() ([]byte, error) { return json.Marshal(n.encodable()) }

// MarshalYAML returns the mapping of [Node.MarshalJSON] for a YAML encoder.
func (n Node) MarshalYAML() (any, error) { return n.encodable(), nil }

// encodable returns the settings of n that are safe to show.
func (n Node) encodable() any {
	name := n.String()
	switch {
	case name == invalidNode:
		return invalidNode
	case n.Client != nil:
		return map[string]any{"client": name}
	}
	written := settings.Written(map[string]any{
		"host":            n.Host,
		"port":            n.Port,
		"socket":          n.Socket,
		"db":              n.DB,
		"tls":             n.TLS || n.TLSConfig != nil,
		"cluster":         n.Cluster,
		"sentinels":       n.Sentinels,
		"master":          n.Master,
		"sentinel_tls":    n.SentinelTLS,
		"replicas":        n.Replicas,
		"timeout":         n.ConnectTimeout,
		"client_name":     n.ClientName,
		"tls_server_name": n.ServerName,
	})
	if n.SentinelPlaintext {
		written["sentinel_tls"] = n.SentinelTLS
	}
	return written
}

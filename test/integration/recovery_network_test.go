//go:build full

package integration

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// hostName is the host of every name. Names differ in their ports, because go-redis looks a host
// up even if it has a Dialer, and only this one never reaches a DNS server.
const hostName = "localhost"

// nameOf returns the name that initially leads to s.
func nameOf(s *servers.Server) string { return net.JoinHostPort(hostName, strconv.Itoa(s.Port)) }

// A network lies between the clients and the servers of a scenario. It resolves names and
// drops connections.
type network struct {
	mu    sync.Mutex
	moved map[string]string // server addresses by the port of their name; guarded by mu
	conns []*meteredConn    // guarded by mu
}

// move makes new connections to the name or address of from reach to.
func (n *network) move(from, to *servers.Server) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.moved == nil {
		n.moved = map[string]string{}
	}
	n.moved[strconv.Itoa(from.Port)] = to.Addr
}

func (n *network) resolve(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || (host != hostName && host != loopback.Host) {
		return "", fmt.Errorf("no server has the address %q", address)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if server, ok := n.moved[port]; ok {
		return server, nil
	}
	return net.JoinHostPort(loopback.Host, port), nil
}

// A dropMode is how a NAT treats the packets of a connection that it has forgotten.
type dropMode int32

const (
	notDropped dropMode = iota
	dropSilently
	dropWithReset
)

// drop forgets all open connections. Neither end notices until the client sends a request.
func (n *network) drop(mode dropMode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		c.fate.Store(int32(mode))
	}
}

// A meter is the Dialer of one client. It measures how the client uses each server.
type meter struct {
	network *network

	mu sync.Mutex

	inUse map[*meteredConn]string // the commands whose replies the manager awaits; guarded by mu
	peak  usage                   // the most of each kind for one server; guarded by mu
}

// A usage has the first command of each request that occupies a connection to one server.
type usage struct{ pipelines, probes []string }

// probeCommands begin the requests that check a server or a connection, including those of a handshake.
var probeCommands = []string{"PING", "INFO", "SCRIPT", "EXISTS", "PEXPIRE"}

func (n *network) newMeter() *meter {
	return &meter{network: n, inUse: map[*meteredConn]string{}}
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (m *meter) dial(ctx context.Context, _, address string) (net.Conn, error) {
	server, err := m.network.resolve(address)
	if err != nil {
		return nil, err
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", server)
	if err != nil {
		return nil, err
	}
	c := &meteredConn{Conn: socket, meter: m, server: server}
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.network.conns = append(m.network.conns, c)
	return c, nil
}

func (m *meter) occupy(c *meteredConn, command string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inUse[c] = command
	var now usage
	for other, command := range m.inUse {
		switch {
		case other.server != c.server:
		case slices.Contains(probeCommands, command):
			now.probes = append(now.probes, command)
		default:
			now.pipelines = append(now.pipelines, command)
		}
	}
	if len(now.pipelines) > len(m.peak.pipelines) {
		m.peak.pipelines = now.pipelines
	}
	if len(now.probes) > len(m.peak.probes) {
		m.peak.probes = now.probes
	}
}

func (m *meter) vacate(c *meteredConn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.inUse, c)
}

// peakInUse returns the most pipelines and the most probes that the manager has had on one server.
func (m *meter) peakInUse() usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peak
}

var firstCommand = regexp.MustCompile(`^\*\d+\r\n\$\d+\r\n(\w+)\r\n`)

// unmeteredCommands are the application's read and what go-redis sends of its own accord. That includes
// the ping of a Pub/Sub connection and the queries of a Sentinel, which use no connection of the pool.
// The manager's commands are in upper case.
var unmeteredCommands = []string{"strlen", "hello", "client", "readonly", "cluster", "command", "ping", "sentinel"}

// A meteredConn reports its use to a meter, and can be dropped. go-redis reads from a pooled
// connection only while it awaits a reply, so the connection is in use while Read runs.
type meteredConn struct {
	net.Conn
	meter  *meter
	server string

	subscribed atomic.Bool
	command    atomic.Value // a string: the first command of the last request
	fate       atomic.Int32 // a dropMode
	severed    atomic.Bool  // a request was sent after the drop
}

func (c *meteredConn) Write(p []byte) (int, error) {
	if match := firstCommand.FindSubmatch(p); match != nil {
		command := string(match[1])
		c.command.Store(command)
		if strings.HasSuffix(strings.ToLower(command), "subscribe") {
			c.subscribed.Store(true)
		}
	}
	switch dropMode(c.fate.Load()) {
	case dropSilently:
		c.severed.Store(true)
		return len(p), nil
	case dropWithReset:
		c.severed.Store(true)
		c.Conn.(*net.TCPConn).CloseRead() // ends a Read
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *meteredConn) Read(p []byte) (int, error) {
	command, _ := c.command.Load().(string)
	if !c.subscribed.Load() && !slices.Contains(unmeteredCommands, command) {
		c.meter.occupy(c, command)
		defer c.meter.vacate(c)
	}
	for {
		n, err := c.Conn.Read(p)
		fate := dropMode(c.fate.Load())
		if fate == dropWithReset && c.severed.Load() {
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
		}
		// Replies to earlier requests still arrive, because only an idle connection is dropped.
		lost := fate != notDropped && c.subscribed.Load()
		if err != nil || !lost {
			return n, err
		}
	}
}

// SyscallConn lets go-redis see that the server has closed an idle connection, as it does without a Dialer.
func (c *meteredConn) SyscallConn() (syscall.RawConn, error) {
	return c.Conn.(*net.TCPConn).SyscallConn()
}

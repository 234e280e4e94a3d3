package fakeredis

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Host is a client machine with its own network path to each node. A fault of
// a Node affects all clients; a fault of a Path affects one Host.
type Host struct {
	net     *Net
	crashed atomic.Bool
	open    atomic.Int64 // connections

	mu    sync.Mutex // guards the fields below
	paths map[*Node]*Path
	dials map[dialClass][]time.Time
}

// A dialClass is what the dials that are counted together have in common.
type dialClass struct {
	address string
	failed  bool
}

// NewHost returns a host whose paths have no faults.
func (nt *Net) NewHost() *Host {
	return &Host{net: nt, paths: make(map[*Node]*Path), dials: make(map[dialClass][]time.Time)}
}

// DialContext is like [Net.DialContext], but connects over the host's paths.
func (h *Host) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	h.net.mu.Lock()
	n := h.net.routes[address]
	h.net.mu.Unlock()
	err := error(syscall.ECONNREFUSED)
	if n != nil {
		var c *conn
		if c, err = n.dial(ctx, h.Path(n), addr{network, address}); err == nil {
			h.open.Add(1)
			h.noteDial(dialClass{address, false})
			return c, nil
		}
	}
	h.noteDial(dialClass{address, true})
	return nil, &net.OpError{Op: "dial", Net: network, Addr: addr{network, address}, Err: err}
}

func (h *Host) noteDial(class dialClass) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dials[class] = append(h.dials[class], time.Now())
}

// TakePeakDials returns the most successful and the most failed dials of one address within any second
// since its last call.
func (h *Host) TakePeakDials() (succeeded, failed int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for class, times := range h.dials {
		first := 0
		for last, at := range times {
			for at.Sub(times[first]) > time.Second {
				first++
			}
			if class.failed {
				failed = max(failed, last-first+1)
			} else {
				succeeded = max(succeeded, last-first+1)
			}
		}
	}
	clear(h.dials)
	return succeeded, failed
}

// OpenConns returns the number of connections that the host has not closed.
func (h *Host) OpenConns() int { return int(h.open.Load()) }

// Crash makes all later writes fail. What was already written is still delivered.
func (h *Host) Crash() { h.crashed.Store(true) }

// Crashed reports whether Crash was called.
func (h *Host) Crashed() bool { return h.crashed.Load() }

// Path returns the path between h and n.
func (h *Host) Path(n *Node) *Path {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.paths[n] == nil {
		h.paths[n] = &Path{host: h, node: n}
	}
	return h.paths[n]
}

// Path is the network between one host and one node. Its faults apply to open
// and future connections, in addition to the faults of the node.
type Path struct {
	host *Host
	node *Node

	// The remaining fields are guarded by node.mu.

	stalled   bool
	blackhole bool
	rejecting bool
	requests  route
	replies   route
}

// Stall is like [Node.Stall]: a partition after which everything arrives late.
func (p *Path) Stall(on bool) {
	p.node.set(func() {
		p.stalled = on
		for _, s := range slices.Clone(p.node.sessions) {
			s.conn.up.deliver()
			s.down.deliver()
		}
	})
}

// Blackhole is like [Node.Blackhole]: a partition that loses what is sent.
func (p *Path) Blackhole(on bool) { p.node.set(func() { p.blackhole = on }) }

// DropReplies is like [Node.DropReplies]: commands execute, but replies are lost.
func (p *Path) DropReplies(on bool) { p.node.set(func() { p.replies.lossy = on }) }

// Reject resets open connections and refuses new ones, as a firewall may.
func (p *Path) Reject(on bool) {
	p.node.set(func() {
		p.rejecting = on
		for _, s := range p.node.openSessions() {
			if on && s.conn.up.path == p {
				p.node.hangUp(s, syscall.ECONNRESET)
			}
		}
	})
}

// SetDelay sets the latency of requests and replies that are sent from now on.
func (p *Path) SetDelay(request, reply time.Duration) {
	p.node.set(func() {
		p.requests.delay = request
		p.replies.delay = reply
	})
}

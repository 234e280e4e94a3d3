// Package fakeredis is a network of Redis nodes in memory, for unit tests in
// fake time and for package redlocktest. It works inside a testing/synctest
// bubble and outside of one.
//
// A client dials with Net.DialContext and speaks RESP2. Between it and a node
// lie two wires, one a direction, that behave as TCP does: what is written
// arrives in order or not at all, also after the client has closed; a peer that
// does not read blocks the writer in the end; nothing behind lost bytes is ever
// delivered. Delays, stalls and losses are set on the wires of a node, or on
// the Path between one Host and a node.
//
// A node has one goroutine, as Redis has one thread: it takes what has arrived,
// from all connections in the order of arrival, asks the test what to do with
// each command (Node.OnCommand), and executes it. What identifies a server,
// a client or a user is answered here, and so is who subscribes to what; data
// and Lua are miniredis', whose clock the node moves.
package fakeredis

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// Net is an in-memory network with Redis nodes on it.
type Net struct {
	mu     sync.Mutex
	nodes  []*Node          // guarded by mu
	routes map[string]*Node // by address; guarded by mu
	runs   int              // run_ids given out; guarded by mu

	members atomic.Int64 // of all its clusters

	order     sync.Mutex  // held while a message is announced: they have an order
	messages  int         // guarded by order
	onMessage func(k int) // guarded by order
}

// NewNet returns a network without nodes.
func NewNet() *Net {
	return &Net{routes: make(map[string]*Node)}
}

// Start is Add for tests: the node is closed when t ends.
func (nt *Net) Start(t testing.TB, address string) *Node {
	t.Helper()
	n, err := nt.Add(address)
	if err != nil {
		t.Fatalf("fakeredis: %v", err)
	}
	t.Cleanup(n.Close)
	return n
}

// Add starts an empty node at address, which is host:port or the path of a unix
// socket. The caller closes it.
func (nt *Net) Add(address string) (*Node, error) {
	n, err := newNode(nt, address)
	if err != nil {
		return nil, err
	}
	nt.mu.Lock()
	nt.nodes = append(nt.nodes, n)
	nt.mu.Unlock()
	nt.Redirect(address, n)
	return n, nil
}

// Redirect has an address lead to another node from now on, or back, as a
// failover address does. Connections that are open stay with their node; with
// nil, new ones are refused.
func (nt *Net) Redirect(address string, to *Node) {
	nt.mu.Lock()
	defer nt.mu.Unlock()
	nt.routes[address] = to
}

// DialContext connects to the node at address. Where none runs the connection
// is refused; where the node does not answer, it waits for ctx.
func (nt *Net) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return nt.NewHost().DialContext(ctx, network, address)
}

// AdvanceClocks makes the wall clocks of all nodes jump in one moment, behind
// what has arrived. Else a key that a client sets or restores just then would
// outlive the jump on some nodes, and from there be given back to the others.
// It waits for the nodes, so the functions of OnCommand and OnMessage must not
// call it.
func (nt *Net) AdvanceClocks(d time.Duration) {
	nt.mu.Lock()
	defer nt.mu.Unlock()
	for _, n := range nt.nodes {
		n.catchUp()
	}
	for _, n := range nt.nodes {
		n.mu.Lock()
		defer n.mu.Unlock()
	}
	for _, n := range nt.nodes {
		n.clock.advance(d)
	}
}

// OnMessage calls f with the number k of each message, before it has an effect:
// a command that a node is about to look at, a reply or a push that it is about
// to send. The messages of all nodes are counted together, from 1, and announced
// one at a time. f must not wait for an answer of a node.
func (nt *Net) OnMessage(f func(k int)) {
	nt.order.Lock()
	defer nt.order.Unlock()
	nt.messages, nt.onMessage = 0, f
}

func (nt *Net) announce() {
	nt.order.Lock()
	defer nt.order.Unlock()
	nt.messages++
	if nt.onMessage != nil {
		nt.onMessage(nt.messages)
	}
}

// nextRunID returns a run_id that no node has had: the same ones in every run
// of a test.
func (nt *Net) nextRunID() string {
	nt.mu.Lock()
	defer nt.mu.Unlock()
	nt.runs++
	return fmt.Sprintf("%040x", nt.runs)
}

type addr struct{ network, text string }

func (a addr) Network() string { return a.network }
func (a addr) String() string  { return a.text }

// dial makes a connection. The kernel accepts it, whatever the process does.
func (n *Node) dial(ctx context.Context, path *Path, to addr) (*conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	defer context.AfterFunc(ctx, n.wake)()
	for (n.stalled || n.blackhole || path.stalled || path.blackhole) && ctx.Err() == nil {
		n.changed.Wait()
	}
	if trip := n.requests.delay + n.replies.delay + path.requests.delay + path.replies.delay; trip > 0 {
		there := time.Now().Add(trip)
		defer time.AfterFunc(trip, n.wake).Stop()
		for time.Now().Before(there) && ctx.Err() == nil {
			n.changed.Wait()
		}
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if n.down || path.rejecting {
		return nil, syscall.ECONNREFUSED
	}
	return n.accept(path, to), nil
}

func (n *Node) wake() { n.set(func() {}) }

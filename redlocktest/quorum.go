package redlocktest

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/redlock"
)

// nodeTimeout is long enough that in-memory nodes do not time out under load.
const nodeTimeout = 5 * time.Second

// A Quorum is a set of in-memory nodes and a Manager connected to them. It is
// safe for concurrent use.
type Quorum struct {
	// Manager has the default configuration, except for a NodeTimeout of 5s that
	// avoids spurious timeouts on a busy machine. While a majority is paused, calls
	// block for that long (Lock and Do three times as long), unless the context is
	// done or the lock expires first. To use other settings or simulate a second
	// process, create a Manager from [Quorum.Nodes].
	Manager *redlock.Manager

	net   *fakeredis.Net
	nodes []*node
}

// node is an in-memory server.
type node struct {
	*fakeredis.Node

	mu      sync.Mutex
	stopped bool // guarded by mu
}

// New starts n nodes and closes them when the test ends. A test that uses
// [testing/synctest] must call New inside the bubble.
func New(t testing.TB, n int) *Quorum {
	t.Helper()
	q, err := Start(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(q.Close)
	return q
}

// Start is like [New] for use outside tests. The caller must call
// [Quorum.Close].
func Start(n int) (*Quorum, error) {
	q := &Quorum{net: fakeredis.NewNet()}
	for i := range n {
		started, err := q.net.Add(fmt.Sprintf("%s:%d", host(i), port))
		if err != nil {
			q.Close()
			return nil, fmt.Errorf("redlocktest: node %d: %w", i, err)
		}
		q.nodes = append(q.nodes, &node{Node: started})
	}
	m, err := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: nodeTimeout},
		redlock.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		q.Close()
		return nil, err
	}
	q.Manager = m
	// Connect now. Otherwise a node could receive the first lock late, even after
	// an Advance. The error can be ignored because the Manager keeps reconnecting.
	_ = m.Ping(context.Background())
	return q, nil
}

// host returns a name in the reserved .test domain (RFC 6761, section 6.2), so
// that a client that bypasses the Dialer reaches no real server.
func host(i int) string { return fmt.Sprintf("node%d.test", i) }

const port = 6379

// Nodes returns the nodes for use in a [redlock.Config]. They are reachable
// only from this process.
func (q *Quorum) Nodes() []redlock.Node {
	nodes := make([]redlock.Node, len(q.nodes))
	for i := range q.nodes {
		nodes[i] = redlock.Node{Host: host(i), Port: port, Dialer: q.net.DialContext}
	}
	return nodes
}

// StopNode simulates a crash of node i: its connections are closed, new ones
// are refused, and its keys are lost. It has no effect on a stopped node.
func (q *Quorum) StopNode(i int) {
	n := q.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stopped = true
	n.Kill()
}

// StartNode restarts node i at the same address with no data. Managers use the
// node again within a second. It has no effect on a running or paused node.
func (q *Quorum) StartNode(i int) {
	n := q.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopped {
		n.stopped = false
		n.ReviveEmpty()
	}
}

// PauseNode freezes node i, like SIGSTOP: the node keeps its connections and
// accepts new ones, but does not reply. It has no effect on a stopped node.
func (q *Quorum) PauseNode(i int) { q.nodes[i].Pause() }

// ResumeNode unfreezes node i. The node first executes the commands it received
// while paused, including those whose clients have timed out. It has no effect
// on a node that is not paused.
func (q *Quorum) ResumeNode(i int) { q.nodes[i].Resume() }

// Advance moves the clocks of all nodes forward by d, so that keys expire. For
// a lock that was just acquired, this affects at least a quorum; a node that
// receives the request after Advance keeps the key for the full TTL.
//
// Advance does not move the holder's clock, so the lock remains Valid until the
// holder contacts the nodes or its validity period ends. To advance both
// clocks, call [time.Sleep] in a synctest bubble.
func (q *Quorum) Advance(d time.Duration) { q.net.AdvanceClocks(d) }

// Close closes q.Manager, which invalidates its locks, and shuts the nodes down
// permanently. Further calls have no effect.
func (q *Quorum) Close() {
	if q.Manager != nil {
		// The nodes are about to be discarded, so do not wait for their keys to be
		// deleted. That wait is the only source of errors from Close.
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = q.Manager.Close(ctx)
	}
	for _, n := range q.nodes {
		n.Close()
	}
}

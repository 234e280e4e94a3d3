package node

import (
	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/link/direct"
	"github.com/redlock-go/redlock/internal/link/goredis"
)

// newTransport returns the transport for cfg. It does no I/O. A plain address is direct, except while
// its server is a member of a cluster.
func (n *Node) newTransport(cfg link.Config, handler link.Handler) link.Transport {
	switch {
	case cfg.Client != nil || len(cfg.ClusterSeeds) > 0:
		return goredis.New(cfg, handler, &n.mu)
	case cfg.Resolver != nil || cfg.Network != "tcp":
		return direct.New(cfg, handler, &n.mu)
	}
	cluster := cfg
	cluster.ClusterSeeds = []string{cfg.Address}
	cluster.HandOver = func() { n.handOver(direct.New(cfg, handler, &n.mu)) }
	cfg.HandOver = func() { n.handOver(goredis.New(cluster, handler, &n.mu)) }
	return direct.New(cfg, handler, &n.mu)
}

// handOver passes the commands that wait in the current transport to the next.
// The subscriptions follow when that has accepted its server; see moveWatches.
func (n *Node) handOver(next link.Transport) {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	retired := next
	if !n.closed {
		retired = n.transport
		n.transport = next
		next.StartLocked()
		retired.HandOverLocked(next)
	}
	n.retired.Go(retired.Close)
}

func (n *Node) currentTransport() link.Transport {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	return n.transport
}

// Close closes the node's connections. Call [Node.Drain] first to wait for pending releases.
func (n *Node) Close() {
	n.mu.Lock()
	n.closed = true
	n.mu.UnlockAndRun()
	n.currentTransport().Close()
	n.retired.Wait()
}

package rig

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/redlock"
)

// SentinelAddresses are those of the Sentinels that BehindSentinels starts.
var SentinelAddresses = []string{"10.0.1.1:26379", "10.0.1.2:26379", "10.0.1.3:26379"}

// BehindSentinels runs f with a manager on one master behind three Sentinels. They start by
// reporting the first of two nodes.
func BehindSentinels(t *testing.T, node redlock.Node, f func(t *testing.T, r *Rig, fakes []*fakeredis.Sentinel)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// The Sentinels outlive the rig. A failover client without one retries while it holds a mutex,
		// and fake time stands still once another goroutine waits for that.
		network := fakeredis.NewNet()
		var fakes []*fakeredis.Sentinel
		for _, address := range SentinelAddresses {
			fakes = append(fakes, network.StartSentinel(t, address, NodeAddress(0)))
		}
		r := NewOn(t, network, 2, redlock.Config{})
		node.Sentinels = SentinelAddresses
		node.Master = fakeredis.MasterName
		r.Manager = r.NewManager(redlock.Config{Nodes: []redlock.Node{node}})
		f(t, r, fakes)
	})
}

// ShareSentinelAddress gives the rig a manager whose only Sentinel address leads to each Sentinel in turn. It
// returns the manager's host, and the number of dials of that address.
func ShareSentinelAddress(r *Rig, cfg redlock.Config, opts ...redlock.Option) (*fakeredis.Host, *atomic.Int64) {
	const shared = "10.0.1.100:26379"
	host, dials := r.Net.NewHost(), new(atomic.Int64)
	if cfg.Nodes == nil {
		cfg.Nodes = make([]redlock.Node, 1)
	}
	cfg.Nodes[0].Sentinels = []string{shared}
	cfg.Nodes[0].Master = fakeredis.MasterName
	cfg.Nodes[0].Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == shared {
			address = SentinelAddresses[int(dials.Add(1)-1)%len(SentinelAddresses)]
		}
		return host.DialContext(ctx, network, address)
	}
	r.Manager = r.NewManager(cfg, opts...)
	return host, dials
}

package rig

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/redlock-go/redlock/redlock"
)

// BehindAnAddress runs f with a manager on three nodes. The address of the first one
// leads to the server that the function in leads names at each dial: 0, or 3.
func BehindAnAddress(t *testing.T, f func(t *testing.T, r *Rig, leads *atomic.Pointer[func() int])) {
	t.Helper()
	Bubble(t, 4, redlock.Config{}, func(t *testing.T, r *Rig) {
		var leads atomic.Pointer[func() int]
		LeadTo(&leads, 0)
		r.Manager = r.NewManager(redlock.Config{Nodes: []redlock.Node{
			{Host: "redis.internal", Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return r.Net.DialContext(ctx, network, NodeAddress((*leads.Load())()))
			}},
			{Host: "10.0.0.2"}, {Host: "10.0.0.3"},
		}})
		f(t, r, &leads)
	})
}

// LeadTo makes every dial lead to server.
func LeadTo(leads *atomic.Pointer[func() int], server int) {
	always := func() int { return server }
	leads.Store(&always)
}

// LeadInTurn makes the dials lead to each of the servers in turn.
func LeadInTurn(leads *atomic.Pointer[func() int], servers ...int) {
	var dials atomic.Int64
	inTurn := func() int { return servers[int(dials.Add(1))%len(servers)] }
	leads.Store(&inTurn)
}

package transport_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/singleflight"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// An address is refused while it leads to several masters, and accepted again afterwards.
func TestBalancer_Temporary(t *testing.T) {
	t.Parallel()
	rig.BehindAnAddress(t, func(t *testing.T, r *rig.Rig, leads *atomic.Pointer[func() int]) {
		r.Connect()
		rig.LeadInTurn(leads, 0, 3)
		r.Nodes[0].KillClients()
		faketime.Advance(time.Second)
		require.ErrorAs[*redlock.ConfigError](t, r.Ping(t.Context()))
		rig.LeadTo(leads, 3)
		faketime.Advance(10 * time.Second)
		r.Connect()
	})
}

// An address that leads to several masters in turn is refused before it grants a lock. One that leads
// to a master and its replica is not.
func TestBalancer_FirstUse(t *testing.T) {
	t.Parallel()
	type nodeKind = func(*rig.Rig, rig.Dialer) redlock.Node
	kinds := map[string]nodeKind{
		"address": func(_ *rig.Rig, dial rig.Dialer) redlock.Node {
			return redlock.Node{Host: "redis.internal", Dialer: dial}
		},
		"client": func(r *rig.Rig, dial rig.Dialer) redlock.Node {
			return redlock.Client(r.NewClient(redis.Options{Addr: "redis.internal:6379", Dialer: dial}))
		},
		"busy client": func(r *rig.Rig, dial rig.Dialer) redlock.Node {
			client := r.NewClient(redis.Options{Addr: "redis.internal:6379", Dialer: dial})
			(&application{client: client}).fillPools(r.T.Context())
			return redlock.Client(client)
		},
		"one connection": func(r *rig.Rig, dial rig.Dialer) redlock.Node {
			options := redis.Options{Addr: "redis.internal:6379", Dialer: dial, PoolSize: 1, PipelinePoolSize: -1}
			return redlock.Client(r.NewClient(options))
		},
	}
	rig.ForEachCase(t, 2, redlock.Config{}, kinds, func(t *testing.T, r *rig.Rig, kind nodeKind) {
		r.SetRoundTrip(rig.RTT)
		var leads atomic.Pointer[func() int]
		rig.LeadInTurn(&leads, 0, 1)
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{kind(r,
			func(ctx context.Context, network, _ string) (net.Conn, error) {
				return r.Net.DialContext(ctx, network, rig.NodeAddress((*leads.Load())()))
			})}})
		for range 20 {
			if _, err := m.TryLock(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "load balancer") {
				t.Fatalf("TryLock = %v, want an error about the load balancer", err)
			}
			faketime.Advance(time.Second)
		}
		r.RequireKeys("a", 0)

		r.Nodes[1].Demote()
		faketime.Advance(time.Minute)
		require.NoError(t, m.Ping(t.Context()))
	})
}

// Managers on one client check its address only once.
func TestBalancer_SharedClient(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		a := newApplication(r, redis.Options{})
		before := a.dials.Load()
		for range 10 {
			require.NoError(t, r.NewManager(rig.OnClient(a.client)).Ping(t.Context()))
		}
		require.Equal(t, "new connections", a.dials.Load()-before, 0)
	})
}

// A host name that lists several masters in turn is refused, although Go gives concurrent lookups the same answer.
func TestBalancer_MergedLookups(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		var lookups singleflight.Group
		answers := 0
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			address, _, _ := lookups.Do("", func() (any, error) {
				faketime.Sleep(rig.RTT)
				answers++
				return rig.NodeAddress(answers % len(r.Nodes)), nil
			})
			return r.Net.DialContext(ctx, network, address.(string))
		}
		m := r.NewManager(rig.OnClient(r.NewClient(redis.Options{Addr: "redis.internal:6379", Dialer: dial})))
		_, err := m.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "load balancer")
	})
}

// A load balancer is refused although dialing it takes much longer than a round trip, as through a tunnel.
func TestBalancer_SlowDialer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 2, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		var leads atomic.Pointer[func() int]
		rig.LeadInTurn(&leads, 0, 1)
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			faketime.Sleep(200 * time.Millisecond)
			return r.Net.DialContext(ctx, network, rig.NodeAddress((*leads.Load())()))
		}
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: "redis.internal", Dialer: dial}}})
		_, err := m.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "load balancer")
	})
}

// A load balancer is refused at first use although its second master is much farther away than the first.
func TestBalancer_DistantMaster(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 2, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const roundTrip = 45 * time.Millisecond // a witness needs two round trips, and gets at least 100ms
		r.Nodes[1].SetDelay(roundTrip/2, roundTrip/2)
		var leads atomic.Pointer[func() int]
		rig.LeadInTurn(&leads, 1, 0) // the first dial reaches node 0
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return r.Net.DialContext(ctx, network, rig.NodeAddress((*leads.Load())()))
		}
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: "redis.internal", Dialer: dial}}})
		_, err := m.TryLock(t.Context(), "a")
		require.ErrorContains(t, err, "load balancer")
	})
}

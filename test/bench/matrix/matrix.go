// Package matrix compares how lock libraries acquire a lock on distant servers.
package matrix

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const (
	maxNodes = 5

	// stagger separates the starts of cells, so that TLS handshakes do not compete for the CPU.
	stagger = 250 * time.Millisecond
)

// Row is one scenario and its results.
type Row struct {
	RTT   time.Duration
	Nodes int
	TLS   bool
	TTL   time.Duration // zero for each library's default

	// Cells are redlock by URI and through a client, redsync and, with one node, bsm/redislock and rueidislock.
	Cells []*Cell
}

// Run measures all cells concurrently. It marks tb as failed if a peer gets a valid lock
// where redlock does not, or if a warm acquire of redlock takes more than one round trip.
func Run(tb testing.TB) []*Row {
	tb.Helper()
	rows := scenarios()
	prepare(tb, rows)
	var running sync.WaitGroup
	for _, row := range slices.Backward(rows) { // the slowest first
		for _, cell := range row.Cells {
			running.Go(func() { cell.measure(tb.Context(), row.RTT) })
			time.Sleep(stagger)
		}
	}
	running.Wait()
	for _, row := range rows {
		row.check(tb)
	}
	return rows
}

func scenarios() []*Row {
	var rows []*Row
	for _, rtt := range []time.Duration{time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond} {
		for _, nodes := range []int{1, maxNodes} {
			for _, secure := range []bool{false, true} {
				for _, ttl := range []time.Duration{0, time.Second} {
					rows = append(rows, &Row{RTT: rtt, Nodes: nodes, TLS: secure, TTL: ttl})
				}
			}
		}
	}
	return rows
}

// prepare starts the servers and creates the cells, each with its own relays and clients.
func prepare(tb testing.TB, rows []*Row) {
	if missing := servers.Installed.Missing(); missing != "" {
		tb.Fatal(missing)
	}
	ca := servers.NewCA(tb)
	withTLS := servers.Options{TLS: &servers.TLS{CA: ca, Cert: ca.Server(tb)}}
	plain := servers.StartN(tb, servers.Installed, maxNodes, servers.Options{})
	secure := servers.StartN(tb, servers.Installed, maxNodes, withTLS)
	for _, row := range rows {
		s := settings{ttl: row.TTL}
		targets := plain
		if row.TLS {
			s.tls = ca.Config(tb)
			s.caFile = ca.File(tb)
			targets = secure
		}
		for _, lib := range libraries {
			if row.Nodes == 1 || !lib.singleNode {
				row.addCell(tb, lib, s, targets[:row.Nodes])
			}
		}
	}
}

func (r *Row) addCell(tb testing.TB, lib library, s settings, targets []*servers.Server) {
	cell := &Cell{library: lib}
	for _, server := range targets {
		relay := proxy.StartRelay(tb, server.Addr, r.RTT)
		cell.relays = append(cell.relays, relay)
		s.addrs = append(s.addrs, relay.Addr)
	}
	cell.acquire = lib.open(tb, s)
	r.Cells = append(r.Cells, cell)
}

func (r *Row) check(tb testing.TB) {
	for _, cell := range r.Cells {
		if cell.library.peer {
			continue
		}
		name := fmt.Sprintf("%s, RTT %v, %d nodes, TLS %t, TTL %v", cell.library.name, r.RTT, r.Nodes, r.TLS, r.TTL)
		for phase, result := range cell.Results {
			if result.Err != nil && r.peerSucceeded(phase) {
				tb.Errorf("%s, %s: only a peer got a valid lock: %v", name, phaseNames[phase], result.Err)
			}
		}
		if result := cell.Results[warm]; result.Err == nil && result.roundTrips > 1 {
			tb.Errorf("%s: a warm acquire took %d round trips, want 1", name, result.roundTrips)
		}
	}
}

func (r *Row) peerSucceeded(phase int) bool {
	return slices.ContainsFunc(r.Cells, func(c *Cell) bool { return c.library.peer && c.Results[phase].Err == nil })
}

package proxy

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

// Relay simulates the distance to a server. Unlike a [Proxy], it does not parse the
// stream, so it also carries TLS and replication.
//
// A dial succeeds immediately. To account for the TCP handshake, a connection carries
// no data during its first round trip.
type Relay struct {
	Addr string // where clients connect
	Port int

	targets    atomic.Pointer[[]string]
	dropping   atomic.Bool
	rtt        time.Duration
	roundTrips atomic.Int64
	tasks      sync.WaitGroup
}

// StartRelay starts a relay to target with the round-trip time rtt. It ends with the test.
func StartRelay(t testing.TB, target string, rtt time.Duration) *Relay {
	t.Helper()
	listener, err := net.Listen("tcp", loopback.Addr(0))
	if err != nil {
		t.Fatal(err)
	}
	addr := listener.Addr().(*net.TCPAddr)
	r := &Relay{Addr: addr.String(), Port: addr.Port, rtt: rtt}
	r.LeadTo(target)
	// The test's context ends too early: cleanup functions still use the relay.
	ctx, cancel := context.WithCancel(context.Background())
	r.tasks.Go(func() {
		for turn := 0; ; turn++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			targets := *r.targets.Load()
			r.tasks.Go(func() { r.serve(ctx, client, targets[turn%len(targets)]) })
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = listener.Close()
		r.tasks.Wait()
	})
	return r
}

// LeadTo sends new connections to the targets in turn. Open connections keep their server.
func (r *Relay) LeadTo(targets ...string) { r.targets.Store(&targets) }

// DropPackets loses everything from now on, also the end of a connection, as a partition does.
func (r *Relay) DropPackets() { r.dropping.Store(true) }

// RoundTrips returns the number of round trips that clients have started, excluding TCP
// handshakes. Writes to a connection with no reply between them count as one.
func (r *Relay) RoundTrips() int { return int(r.roundTrips.Load()) }

// segment is data in transit.
type segment struct {
	data []byte
	due  time.Time
}

func (r *Relay) serve(running context.Context, client net.Conn, target string) {
	established := time.Now().Add(r.rtt)
	server, err := net.Dial("tcp", target)
	if err != nil {
		_ = client.Close()
		return
	}
	ctx, cancel := context.WithCancel(running)
	defer cancel()
	var awaitingReply atomic.Bool
	onRequest := func() {
		if awaitingReply.CompareAndSwap(false, true) {
			r.roundTrips.Add(1)
		}
	}
	requests := make(chan segment, queued)
	replies := make(chan segment, queued)
	r.tasks.Go(func() { r.receive(client, requests, established, onRequest) })
	r.tasks.Go(func() { r.receive(server, replies, established, func() {}) })
	r.tasks.Go(func() {
		defer cancel()
		deliver(server, requests, func() {})
	})
	r.tasks.Go(func() {
		defer cancel()
		deliver(client, replies, func() { awaitingReply.Store(false) })
	})
	<-ctx.Done()
	if r.dropping.Load() {
		<-running.Done()
	}
	_ = client.Close()
	_ = server.Close()
}

// receive queues what it reads until the connection ends.
func (r *Relay) receive(from net.Conn, queue chan<- segment, established time.Time, afterRead func()) {
	defer close(queue)
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if r.dropping.Load() {
			continue
		}
		afterRead()
		delay := max(0, time.Until(established)) + r.rtt/2
		queue <- segment{data: bytes.Clone(buf[:n]), due: time.Now().Add(delay)}
	}
}

// deliver writes each segment when it is due. It drains the queue even if writes fail.
func deliver(to net.Conn, queue <-chan segment, beforeWrite func()) {
	for s := range queue {
		time.Sleep(time.Until(s.due))
		beforeWrite()
		_, _ = to.Write(s.data)
	}
}

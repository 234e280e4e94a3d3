package integration

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A DNS failure only affects new connections. A name with several addresses works although the first
// one refuses connections.
func TestDNS_Failure(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	record := zone.add("failing.test", "127.0.0.2", loopback.Host)
	for i, p := range q.proxies {
		q.nodes[i] = redlock.Node{Host: "failing.test", Port: p.Port, Dialer: new(net.Dialer).DialContext}
	}
	m := q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	record.fails.Store(true)
	require.NoError(t, lock.Extend(t.Context(), 0))
	q.proxies[0].Reset()
	q.proxies[1].Reset()
	require.Eventually(t, func() error {
		err := lock.Extend(t.Context(), 0)
		if !errors.Is(err, redlock.ErrNoQuorum) || strings.Count(err.Error(), "lookup") < 2 {
			return fmt.Errorf("Extend = %v, want ErrNoQuorum with two failed lookups", err)
		}
		return nil
	})
	record.fails.Store(false)
	require.Eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
	require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
	require.NoError(t, lock.Unlock(t.Context()))
	q.wantFree(t, lock.Resource())
}

// A forwarder gives a server a second loopback address.
type forwarder struct {
	host  string
	conns atomic.Int64 // that it has accepted
}

func startForwarder(t *testing.T, port int, to *servers.Server) *forwarder {
	f := &forwarder{host: "127.0.0.2"}
	listener, err := net.Listen("tcp", net.JoinHostPort(f.host, strconv.Itoa(port)))
	if err != nil {
		f.host = "::1" // macOS has only one IPv4 loopback address
		listener, err = net.Listen("tcp", net.JoinHostPort(f.host, strconv.Itoa(port)))
	}
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			f.conns.Add(1)
			go forward(client, to.Addr)
		}
	}()
	return f
}

func forward(client net.Conn, to string) {
	defer client.Close()
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		io.Copy(server, client)
	}()
	io.Copy(client, server)
}

// A host name that moves to another master is followed, although the old one stays a master.
func TestDNS_MovedName(t *testing.T) {
	t.Parallel()
	both := servers.StartN(t, servers.Default, 2, servers.Options{})
	second := startForwarder(t, both[0].Port, both[1])
	record := zone.add("moved.test", loopback.Host)
	node := redlock.Addr("moved.test", both[0].Port)
	running := open(t, node)
	lock := acquire(t, running, "held", redlock.WithAutoRenew())

	record.set(second.host)
	acquire(t, open(t, node), "job")
	require.Eventually(t, func() error {
		if locked, _ := running.IsLocked(t.Context(), "job"); !locked {
			return errors.New("the running manager still uses the old master")
		}
		return nil
	})
	if held, err := lock.IsHeld(t.Context()); held || !errors.Is(lock.Err(), redlock.ErrLost) {
		t.Errorf("IsHeld = %v, %v and Err = %v, want the lock on the old master to be lost", held, err, lock.Err())
	}
}

// A connection that works is kept while the new address of its name leads to no other master.
func TestDNS_NewAddress(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"same", "replica"} {
		t.Run(target, func(t *testing.T) {
			t.Parallel()
			master := servers.Start(t, servers.Default, servers.Options{Config: []string{"repl-diskless-sync-delay 0"}})
			to := master
			if target == "replica" {
				to = startReplica(t, master)
			}
			second := startForwarder(t, master.Port, to)
			record := zone.add(target+".test", loopback.Host)
			m := open(t, redlock.Addr(target+".test", master.Port))
			require.NoError(t, cycle(t.Context(), m, "job"))

			record.set(second.host)
			want := record.answers.Load() + 3 // a check, its dial, and the next check
			require.Eventually(t, func() error {
				if got := record.answers.Load(); got < want {
					return fmt.Errorf("%d lookups, want %d", got, want)
				}
				return nil
			})
			require.NoError(t, cycle(t.Context(), m, "job"))
			if n := second.conns.Load(); target == "same" && n != 1 {
				t.Errorf("%d connections to the new address, want only one to identify it", n)
			}
		})
	}
}

// A host name works although its server cannot be identified, because the ACL denies INFO.
func TestDNS_NoRunID(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{Users: []string{"locker on >secret ~* &* +@all -@dangerous"}})
	zone.add("anonymous.test", loopback.Host)
	m := open(t, redlock.Node{Host: "anonymous.test", Port: s.Port, Username: "locker", Password: "secret"})
	for range 20 {
		require.NoError(t, cycle(t.Context(), m, "job"))
	}
}

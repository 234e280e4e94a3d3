package nodes

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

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
	must(t, err)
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
func TestStale_MovedName(t *testing.T) {
	t.Parallel()
	both := servers.StartN(t, servers.Redis80, 2, servers.Options{})
	second := startForwarder(t, both[0].Port, both[1])
	record := zone.add("moved.test", loopback.Host)
	node := redlock.Addr("moved.test", both[0].Port)
	running := open(t, node)
	lock := acquire(t, running, "held", redlock.WithAutoRenew())

	record.set(second.host)
	acquire(t, open(t, node), "job")
	eventually(t, func() error {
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
func TestStale_NewAddress(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"same", "replica"} {
		t.Run(target, func(t *testing.T) {
			t.Parallel()
			master := servers.Start(t, servers.Redis80, servers.Options{Config: []string{"repl-diskless-sync-delay 0"}})
			to := master
			if target == "replica" {
				to = (&replicaSet{primary: master}).startReplica(t)
			}
			second := startForwarder(t, master.Port, to)
			record := zone.add(target+".test", loopback.Host)
			m := open(t, redlock.Addr(target+".test", master.Port))
			must(t, cycle(t.Context(), m, "job"))

			record.set(second.host)
			want := record.answers.Load() + 3 // a check, its dial, and the next check
			eventually(t, func() error {
				if got := record.answers.Load(); got < want {
					return fmt.Errorf("%d lookups, want %d", got, want)
				}
				return nil
			})
			must(t, cycle(t.Context(), m, "job"))
			if n := second.conns.Load(); target == "same" && n != 1 {
				t.Errorf("%d connections to the new address, want only one to identify it", n)
			}
		})
	}
}

// A host name works although its server cannot be identified, because the ACL denies INFO.
func TestStale_NameWithoutRunID(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Redis80, servers.Options{Users: []string{"locker on >secret ~* &* +@all -@dangerous"}})
	zone.add("anonymous.test", loopback.Host)
	m := open(t, redlock.Node{Host: "anonymous.test", Port: s.Port, Username: "locker", Password: "secret"})
	for range 20 {
		must(t, cycle(t.Context(), m, "job"))
	}
}

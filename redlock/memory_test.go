package redlock_test

import (
	"bufio"
	"context"
	"math"
	"net"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// newStubManager returns a manager on stub nodes that grant everything. Unlike those of a rig they
// allocate nothing, so that all allocations are the library's.
func newStubManager(t *testing.T, n int, pair func() (ours, theirs net.Conn, err error)) *redlock.Manager {
	t.Helper()
	var dialing sync.Mutex
	dial := func(context.Context, string, string) (net.Conn, error) {
		dialing.Lock()
		defer dialing.Unlock()
		ours, theirs, err := pair()
		if err != nil {
			return nil, err
		}
		go serveStub(theirs)
		return ours, nil
	}
	var cfg redlock.Config
	for i := range n {
		cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: rig.NodeAddress(i), Dialer: dial, ConnectTimeout: require.Deadline})
	}
	m := rig.NewPatientManager(t, cfg)
	require.NoError(t, m.Ping(t.Context()))
	return m
}

func serveStub(conn net.Conn) {
	defer conn.Close()
	ok, unknown := []byte("+OK\r\n"), []byte("-ERR unknown command\r\n")
	replies := map[string][]byte{
		"hello": unknown, "HELLO": unknown, "client": ok, "ping": ok, "INFO": ok, "SCRIPT": ok,
		"PING": []byte("+PONG\r\n"), "SET": ok, "EVALSHA": []byte(":1\r\n"),
	}
	for lines := bufio.NewScanner(bufio.NewReaderSize(conn, 64<<10)); lines.Scan(); {
		if reply := replies[string(lines.Bytes())]; reply != nil {
			conn.Write(reply)
		}
	}
}

func heapInUse() int {
	runtime.GC()
	runtime.GC() // pools are emptied in two steps
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// An acquire and its release on five nodes take at most 25 allocations.
func TestMemory_Allocations(t *testing.T) {
	const limit = 25
	listener, err := net.Listen("tcp", "127.0.0.1:0") // the deadlines of a net.Pipe allocate
	require.NoError(t, err)
	defer listener.Close()
	m := newStubManager(t, 5, func() (ours, theirs net.Conn, err error) {
		if ours, err = net.Dial("tcp", listener.Addr().String()); err == nil {
			theirs, err = listener.Accept()
		}
		return ours, theirs, err
	})
	type call = func(context.Context, string, ...redlock.LockOption) (*redlock.Lock, error)
	for name, acquire := range map[string]call{"TryLock": m.TryLock, "Lock": m.Lock} {
		// With the race detector, a sync.Pool drops every fourth item, and few runs find all of theirs.
		least := math.Inf(1)
		for runs := 0; runs < 20000 && least > limit; runs++ {
			least = min(least, testing.AllocsPerRun(1, func() {
				lock, err := acquire(t.Context(), "a")
				if err == nil {
					err = lock.Unlock(t.Context())
				}
				require.NoError(t, err)
			}))
		}
		require.Between(t, "allocations of "+name+" and Unlock", least, 1, limit)
		require.Equal(t, "len(Held)", len(m.Held()), 0)
	}
}

// A renewed lock occupies at most 400 bytes.
func TestMemory_RenewedLock(t *testing.T) {
	const locks = 3000
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // what the runtime keeps for each processor would count too
	synctest.Test(t, func(t *testing.T) {
		m := newStubManager(t, 1, func() (ours, theirs net.Conn, err error) {
			ours, theirs = net.Pipe()
			return ours, theirs, nil
		})
		before := heapInUse()
		for i := range locks {
			_, err := m.TryLock(t.Context(), "invoice:"+strconv.Itoa(i), redlock.WithAutoRenew())
			require.NoError(t, err)
			faketime.Sleep(10 * time.Millisecond) // timers that ring at once start goroutines, whose memory stays
		}
		faketime.Advance(time.Minute) // each is renewed
		require.Between(t, "bytes per lock", (heapInUse()-before)/locks, 1, 400)
	})
}

// A lock does not keep the contexts whose parent is done.
func TestMemory_Contexts(t *testing.T) {
	const contexts = 10000
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		before := heapInUse()
		for range contexts {
			parent, cancel := context.WithCancel(t.Context())
			lock.Context(parent)
			cancel()
			synctest.Wait()
		}
		require.Between(t, "bytes per context", max(heapInUse()-before, 0)/contexts, 0, 20)
		require.NoError(t, lock.Err())
	})
}

package bench

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
)

// Ceiling is how many pairs of commands a second the servers answer where a client does
// nothing but write them, encoded beforehand, and count the replies: so many in flight,
// an acquire and its release in turn, on all servers at once.
// Each script releases batch keys; inFlight is a multiple of it.
func (q *Quorum) Ceiling(tb testing.TB, inFlight, batch int, d time.Duration) float64 {
	tb.Helper()
	digest, lines := q.load(tb, scripts.Release), inFlight
	if batch > 1 {
		digest, lines = q.load(tb, scripts.Batch), 2*inFlight/batch
	}
	var acquires, releases []byte
	for i := range inFlight / batch {
		var keys []string
		for k := range batch {
			keys = append(keys, fmt.Sprint("ceiling-", i*batch+k))
		}
		acquire, release := encodePairs(digest, keys...)
		acquires, releases = append(acquires, acquire...), append(releases, release...)
	}
	var work sync.WaitGroup
	pairs, begun := make([]int, len(q.Servers)), time.Now()
	for i, s := range q.Servers {
		conn, replies := dial(tb, s.Addr), make([]byte, 64<<10)
		work.Go(func() {
			for ; time.Since(begun) < d; pairs[i] += inFlight {
				err := cmp.Or(exchange(conn, acquires, inFlight, replies), exchange(conn, releases, lines, replies))
				if err != nil {
					tb.Error(err)
					return
				}
			}
		})
	}
	work.Wait()
	return float64(slices.Min(pairs)) / d.Seconds()
}

// exchange writes commands, and reads so many lines of replies.
func exchange(conn net.Conn, commands []byte, lines int, replies []byte) error {
	_, err := conn.Write(commands)
	for n := 0; lines > 0 && err == nil; lines -= bytes.Count(replies[:n], []byte("\n")) {
		n, err = conn.Read(replies)
	}
	return err
}

// dial opens a connection that ends with the test.
func dial(tb testing.TB, addr string) net.Conn {
	tb.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	return conn
}

// load gives a script to all servers.
func (q *Quorum) load(tb testing.TB, script string) (digest string) {
	for _, client := range q.Clients {
		var err error
		if digest, err = client.ScriptLoad(tb.Context(), script).Result(); err != nil {
			tb.Fatal(err)
		}
	}
	return digest
}

// encodePairs is what the library sends for locks, and the one script that releases them.
func encodePairs(digest string, keys ...string) (acquires, release []byte) {
	args := append([]string{"EVALSHA", digest, fmt.Sprint(len(keys))}, keys...)
	for _, key := range keys {
		token := fmt.Sprintf("%032x@somebody:1234", rand.Uint64())
		acquires, args = append(acquires, encode("SET", key, token, "NX", "PX", "10000")...), append(args, token)
	}
	return acquires, encode(append(args, "0")...)
}

func encode(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b
}

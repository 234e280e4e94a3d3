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
func (q *Quorum) Ceiling(tb testing.TB, inFlight int, d time.Duration) float64 {
	tb.Helper()
	var acquires, releases []byte
	digest := q.load(tb, scripts.Release)
	for i := range inFlight {
		acquire, release := encodePair(fmt.Sprint("ceiling-", i), digest)
		acquires, releases = append(acquires, acquire...), append(releases, release...)
	}
	var work sync.WaitGroup
	pairs, begun := make([]int, len(q.Servers)), time.Now()
	for i, s := range q.Servers {
		conn, replies := dial(tb, s.Addr), make([]byte, 64<<10)
		work.Go(func() {
			for ; time.Since(begun) < d; pairs[i] += inFlight {
				err := cmp.Or(exchange(conn, acquires, inFlight, replies), exchange(conn, releases, inFlight, replies))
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

// encodePair is what the library sends for a lock and its release.
func encodePair(key, digest string) (acquire, release []byte) {
	token := fmt.Sprintf("%032x@somebody:1234", rand.Uint64())
	return encode("SET", key, token, "NX", "PX", "10000"), encode("EVALSHA", digest, "1", key, token, "0")
}

func encode(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b
}

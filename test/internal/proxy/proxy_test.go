package proxy

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// An action affects the message that the rule selects, and no other. One that did nothing would
// let the tests that rely on it pass.
func TestProxy_Actions(t *testing.T) {
	for _, tc := range []struct {
		name      string
		direction Direction
		action    Action
		reads     string // of the replies to INCR and PING
		end       error  // of the connection behind them; a deadline: none
		executed  string // how often INCR was
	}{
		{"pass", ToServer, Pass, ":1\r\n+PONG\r\n", os.ErrDeadlineExceeded, "1"},
		{"drop", ToServer, Drop, "+PONG\r\n", os.ErrDeadlineExceeded, ""},
		{"drop", ToClient, Drop, "+PONG\r\n", os.ErrDeadlineExceeded, "1"},
		{"hold", ToServer, Hold, "", os.ErrDeadlineExceeded, ""},
		{"repeat", ToServer, Repeat, ":1\r\n+PONG\r\n", os.ErrDeadlineExceeded, "2"},
		{"repeat", ToClient, Repeat, ":1\r\n:1\r\n+PONG\r\n", os.ErrDeadlineExceeded, "1"},
		{"silence", ToServer, Silence, "", os.ErrDeadlineExceeded, ""},
		{"silence", ToClient, Silence, "", os.ErrDeadlineExceeded, "1"},
		{"reset", ToServer, Reset, "", syscall.ECONNRESET, ""},
		{"cut", ToClient, Cut(2), ":1", io.EOF, "1"},
	} {
		t.Run(fmt.Sprint(tc.name, " ", tc.direction), func(t *testing.T) {
			t.Parallel()
			server := miniredis.RunT(t)
			p := Start(t, server.Addr())
			p.Handle(func(m Message) Action {
				if m.Direction == tc.direction && m.Name == "INCR" {
					return tc.action
				}
				return Pass
			})
			conn, err := net.Dial("tcp", p.Addr)
			require.NoError(t, err)
			defer conn.Close()
			_, _ = io.WriteString(conn, "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n*1\r\n$4\r\nPING\r\n")
			reads := make([]byte, len(tc.reads))
			_ = conn.SetReadDeadline(time.Now().Add(require.Deadline))
			if _, err := io.ReadFull(conn, reads); err != nil || string(reads) != tc.reads {
				t.Errorf("the client reads %q (%v), want %q", reads, err, tc.reads)
			}
			if errors.Is(tc.end, os.ErrDeadlineExceeded) {
				// It can miss what comes late, but reports nothing that is not so.
				_ = conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
			}
			if n, err := conn.Read(make([]byte, 1)); n > 0 || !errors.Is(err, tc.end) {
				t.Errorf("then the client reads %d bytes (%v), want %v", n, err, tc.end)
			}
			awaitCounter(t, server, tc.executed)
			if tc.action == Hold {
				require.Eventually(t, func() error {
					if p.Count("INCR") == 0 {
						return errors.New("the proxy has not read the command")
					}
					return nil
				})
				conn.Close() // the sender may be gone
				p.Release()
				awaitCounter(t, server, "1")
			}
		})
	}
}

func awaitCounter(t *testing.T, server *miniredis.Miniredis, want string) {
	t.Helper()
	require.Eventually(t, func() error {
		if got, _ := server.Get("n"); got != want {
			return fmt.Errorf("INCR was executed %q times, want %q", got, want)
		}
		return nil
	})
}

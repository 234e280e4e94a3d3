package servers_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A paused server does not reply, and executes the requests when it continues. A restart loses
// the data. A fault that did nothing would let the tests that rely on it pass.
func TestServer_PauseAndRestart(t *testing.T) {
	t.Parallel()
	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			s := servers.Start(t, kind, servers.Options{})
			s.Pause(t)
			// Only the read has a deadline. That of a client could pass before the request is sent.
			conn, err := net.Dial("tcp", s.Addr)
			require.NoError(t, err)
			defer conn.Close()
			_, err = io.WriteString(conn, "SET late 1\r\n")
			require.NoError(t, err)
			require.NoError(t, conn.SetReadDeadline(time.Now().Add(500*time.Millisecond)))
			_, err = conn.Read(make([]byte, 1))
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
			s.Continue(t)
			require.Eventually(t, func() error {
				if n, err := s.Client.Exists(t.Context(), "late").Result(); n != 1 {
					return fmt.Errorf("EXISTS = %d, %v; want the key that was sent during the pause", n, err)
				}
				return nil
			})
			s.Restart(t)
			keys, err := s.Client.DBSize(t.Context()).Result()
			require.NoError(t, err)
			require.Equal(t, "DBSIZE after a restart", keys, 0)
		})
	}
}

// When Kill returns, no child of the server runs. A child inherits the server's connections, so they stay open until
// it has ended.
func TestServer_KillWithChild(t *testing.T) {
	t.Parallel()
	for _, kind := range []servers.Kind{servers.Installed, servers.Redis80} { // a process, and a container if possible
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			const saving = 4 * time.Second
			s := servers.Start(t, kind, servers.Options{
				Config: []string{fmt.Sprint("rdb-key-save-delay ", saving.Microseconds())},
			})
			require.NoError(t, s.Client.Set(t.Context(), "key", 1, 0).Err())
			conn, err := net.Dial("tcp", s.Addr)
			require.NoError(t, err)
			defer conn.Close()
			_, err = io.WriteString(conn, "BGSAVE\r\n")
			require.NoError(t, err)
			reply, err := bufio.NewReader(conn).ReadString('\n')
			require.NoError(t, err)
			require.Equal(t, "BGSAVE", reply, "+Background saving started\r\n")

			s.Kill(t)
			require.NoError(t, conn.SetReadDeadline(time.Now().Add(saving/2)))
			_, err = conn.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		})
	}
}

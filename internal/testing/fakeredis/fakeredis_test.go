package fakeredis

import (
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// The test module compares the replies of a node with those of real servers. This package tests the
// faults and the clocks: if one of them did not work, tests of the library would pass vacuously.

const (
	address  = "10.0.0.1:6379"
	readOnly = "-READONLY You can't write against a read only replica."
)

// bubble runs f with one node in fake time.
func bubble(t *testing.T, f func(t *testing.T, n *Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, NewNet().Start(t, address)) })
}

type client struct {
	net.Conn
	t *testing.T
}

func connect(t *testing.T, n *Node) client {
	t.Helper()
	c, err := n.net.DialContext(t.Context(), "tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return client{c, t}
}

func (c client) send(args ...string) {
	c.t.Helper()
	command := fmt.Sprintf("*%d\r\n", len(args))
	for _, arg := range args {
		command += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
	}
	if _, err := io.WriteString(c, command); err != nil {
		c.t.Fatal(err)
	}
}

// reads returns what comes within d, and how the connection ends if it does.
func (c client) reads(d time.Duration) string {
	_ = c.SetReadDeadline(time.Now().Add(d))
	text, err := io.ReadAll(c)
	read := strings.Fields(string(text))
	switch operation, _ := err.(*net.OpError); {
	case err == nil:
		read = append(read, "closed")
	case !operation.Timeout():
		require.Equal(c.t, "the end", strings.Contains(err.Error(), syscall.ECONNRESET.Error()), true)
		read = append(read, "reset")
	}
	return strings.Join(read, " ")
}

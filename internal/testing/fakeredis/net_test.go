package fakeredis

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Redirect sends new connections to another node, and leaves existing ones where they are.
func TestNet_Redirect(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		other := n.net.Start(t, "10.0.0.2:6379")
		old := connect(t, n)
		for _, to := range []*Node{other, n} {
			n.net.Redirect(address, to)
			moved := connect(t, n)
			require.Equal(t, "remote address", moved.RemoteAddr().String(), address)
			moved.send("SET", "led to", to.address)
			synctest.Wait()
			require.Equal(t, "value at its end", to.Get("led to"), to.address)
		}
		old.send("GET", "led to")
		require.Equal(t, "an old connection reads", old.reads(time.Second), "$13 "+address)
		n.net.AdvanceClocks(time.Second) // each node once, however many addresses it has
	})
}

// OnMessage counts each command and each reply.
func TestNet_OnMessage(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		seen := 0
		n.net.OnMessage(func(k int) { seen = k })
		c := connect(t, n)
		c.send("PING")
		c.reads(time.Second)
		require.Equal(t, "messages", seen, 2)
	})
}

package fakeredis

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A long TTL is set in the selected database, and only by a command that succeeds.
func TestNode_LongTTL(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		n.Set("a", "holder", maxMillis*time.Millisecond)
		n.Do("SET", "a", "other", "NX", "PX", "3600000000")
		require.Equal(t, "the TTL after a refused SET", n.PTTL("a"), maxMillis*time.Millisecond)

		c := connect(t, n)
		c.send("SELECT", "3")
		c.send("SET", "a", "other", "NX", "PX", "3600000000")
		c.send("TTL", "a")
		require.Equal(t, "the replies", c.reads(time.Second), "+OK +OK :3600000")
	})
}

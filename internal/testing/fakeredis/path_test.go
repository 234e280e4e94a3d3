package fakeredis

import (
	"context"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A fault of a path affects its host and no other client.
func TestPath_Faults(t *testing.T) {
	delay := func(p *Path, _ bool) { p.SetDelay(time.Minute, 0) }
	slowReply := func(p *Path, _ bool) { p.SetDelay(0, time.Minute) }
	for name, tt := range map[string]struct {
		set                       func(*Path, bool)
		executed, inFlight, dials bool
		lateReply                 string
	}{
		"stall":        {set: (*Path).Stall, inFlight: true, lateReply: "+OK"},
		"delay":        {set: delay, inFlight: true, lateReply: "+OK"},
		"slow reply":   {set: slowReply, executed: true, inFlight: true, lateReply: "+OK"},
		"blackhole":    {set: (*Path).Blackhole},
		"lost replies": {set: (*Path).DropReplies, executed: true, dials: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *Node) {
				h := n.net.NewHost()
				c := connectFrom(t, h)
				tt.set(h.Path(n), true)
				c.send("SET", "k", "value")
				require.Equal(t, "reply", c.reads(time.Second), "")
				require.Equal(t, "executed", n.Exists("k"), tt.executed)
				require.Equal(t, "in flight", n.InFlight("value"), tt.inFlight)

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := h.DialContext(ctx, "tcp", address)
				require.Equal(t, "dials", err == nil, tt.dials)

				other := connect(t, n)
				other.send("PING")
				require.Equal(t, "reply to another host", other.reads(time.Second), "+PONG")

				tt.set(h.Path(n), false)
				require.Equal(t, "late reply", c.reads(time.Minute), tt.lateReply)
				require.Equal(t, "in flight later", n.InFlight("value"), false)
			})
		})
	}
}

// Reject resets and refuses the connections of one host until it is lifted.
func TestPath_Reject(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		h := n.net.NewHost()
		c := connectFrom(t, h)
		other := connect(t, n)
		h.Path(n).Reject(true)
		require.Equal(t, "own connection", c.reads(time.Second), "reset")
		require.Equal(t, "other connection", other.reads(time.Second), "")
		_, err := h.DialContext(t.Context(), "tcp", address)
		require.Equal(t, "refused", err != nil, true)
		h.Path(n).Reject(false)
		connectFrom(t, h)
	})
}

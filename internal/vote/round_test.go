package vote

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/testing/fakenode"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// A vote that arrives after the timeout is observed, but counts only through CountLateVotes.
func TestRound_LateVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fakenode.Start(t, 3)
		q := NewQuorum(t.Context(), servers.Connect(t), 0)
		servers.Nodes[1].Pause()
		servers.Nodes[2].Pause()
		r := q.Send(node.Ping())
		var observed atomic.Int32
		r.Observe(func(int, *node.Result) { observed.Add(1) })
		require.Equal(t, "Won in time", r.Wait(t.Context(), FixedTimeout(time.Millisecond), Tally.Decided).Won(), false)

		servers.Nodes[1].Resume()
		synctest.Wait()
		require.Equal(t, "observed votes", observed.Load(), 2)
		require.Equal(t, "Won after the late vote", r.Tally().Won(), false)
		require.Equal(t, "Won with late votes", r.CountLateVotes().Won(), true)
	})
}

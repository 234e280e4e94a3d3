package vote

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/testing/fakenode"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// Wait returns with the deciding vote, and otherwise after the timeout that applies to the missing nodes.
func TestWait_Timeouts(t *testing.T) {
	const majority, deciding, straggler = 2 * time.Second, time.Second, 50 * time.Millisecond
	yes, no := &node.Result{Vote: node.Yes}, &node.Result{Vote: node.No}
	for name, c := range map[string]struct {
		replies Votes // of three nodes; the others stay silent
		until   func(Tally) bool
		took    time.Duration
		failed  int
	}{
		"decided":     {Votes{yes, yes}, Tally.Decided, 0, 0},
		"straggler":   {Votes{yes, yes}, Tally.Complete, straggler, 1},
		"divided":     {Votes{yes, no}, Tally.Decided, deciding, 1},
		"no majority": {Votes{yes}, Tally.Decided, majority, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := NewQuorum(t.Context(), fakenode.Start(t, 3).Connect(t), 0).NewRound()
				for i, reply := range c.replies {
					r.Receive(i, reply)
				}
				got := r.Wait(t.Context(), Timeouts{Majority: majority, Deciding: deciding, Straggler: straggler}, c.until)
				require.Equal(t, "elapsed time", time.Since(r.Start), c.took)
				require.Equal(t, "failed nodes", got.Failed, c.failed)
			})
		})
	}
}

package goredis

import (
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// In a busy process, each round trip waits for a CPU, about as long as a tick waits in [link.YieldToReplies]. That
// delay is not the server's fault. It matters most if go-redis has to connect before it can write a pipeline, which
// takes several round trips. The transport would give up on a healthy server, and fail to connect again in time.

// A tick that is delayed for longer than maxTickDelay does not count as silence.
const maxTickDelay = 2 * link.Tick

// extendTimeout adds the delay of a tick to the timeout of pl, if pl may be connecting. It returns the total extension,
// which limit bounds. A written pipeline gains no more time, because a dead connection must be replaced soon.
func (pl *pipeline) extendTimeout(delay, limit time.Duration) time.Duration {
	if pl.mayBeConnecting() {
		pl.extension = min(pl.extension+delay, limit)
	}
	return pl.extension.Round(link.Tick) // so that the negligible delays of an idle process do not add a tick
}

// mayBeConnecting reports whether pl seems not to have been written yet.
//
// The last call to a command's Args before its reply is the write. A hook or a cluster client calls Args earlier too,
// so earlier pipelines show how many calls to expect. That number can vary with the command. A wrong guess only
// changes how soon a busy process gives up the pipeline.
func (pl *pipeline) mayBeConnecting() bool {
	first := pl.first.Load()
	return first == nil || first.argsCalls.Load() < max(pl.session.maxArgsCalls, 1)
}

// noteArgsCallsLocked records for mayBeConnecting how many calls to Args have preceded the first reply to pl.
func (pl *pipeline) noteArgsCallsLocked() {
	if first := pl.first.Load(); first != nil {
		pl.session.maxArgsCalls = max(pl.session.maxArgsCalls, first.argsCallsAtReply.Load())
	}
}

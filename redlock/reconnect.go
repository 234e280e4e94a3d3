package redlock

import (
	"context"
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// retryOnce runs a round, and runs it again if it has failed for lack of connections that now work.
func retryOnce(ctx context.Context, run func() *round) *round {
	if r := run(); !r.shouldRetry(ctx) {
		return r
	}
	return run()
}

// shouldRetry gives a call that reached no majority a second chance. The servers may be healthy while the
// connections are still being made, or were dropped by a NAT without notice. It reports whether round r
// failed for lack of working connections, and a majority has replied since.
func (r *round) shouldRetry(ctx context.Context) bool {
	q := r.quorum
	if q.reconnectTimeout == 0 || r.count().majorityReplied() || ctx.Err() != nil {
		return false
	}
	mayReply := func(r *node.Result) bool { return r.Vote != node.Failed || r.Unreachable }
	if v := r.votes(); v.tally().rejected() || !v.majorityHas(mayReply) {
		return false
	}
	// The first ping waits for what is still in flight, or reveals that a connection is dead. The second
	// finds a new or idle connection, as the retry will.
	deadline := time.Now().Add(q.reconnectTimeout)
	ping := node.Reconnect(&r.op)
	reachable := false
	for range 2 {
		if q.newCalls.enter(ctx) != nil { // pings are exempt from the limits of the nodes' queues
			return false
		}
		pings := q.send(ping)
		timedOut := pings.overdue(ctx, time.Until(deadline), tally.reachKnown)
		q.newCalls.leave()
		if timedOut {
			break
		}
		reachable = pings.count().won()
	}
	return reachable
}

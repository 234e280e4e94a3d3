package redlock

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-multierror"
	"golang.org/x/sync/semaphore"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/queue"
)

// A quorum is the fixed set of nodes that vote on every operation.
type quorum struct {
	nodes []*node.Node
	ctx   context.Context // canceled when the manager closes, which interrupts all waits

	alarms *sync.Pool // a pointer, because the runtime keeps a used pool alive

	reconnectTimeout time.Duration // the longest time that a node needs to connect; 0 disables retries

	// Calls on held locks have their own limiter, so that a burst of acquires cannot starve them.
	newCalls, holderCalls limiter

	// These limit the keys in the surveys of permits. Those of waiters must not delay those of new callers.
	newSurveys, waiterSurveys *semaphore.Weighted
}

func newQuorum(ctx context.Context, nodes []*node.Node, reconnectTimeout time.Duration) *quorum {
	q := &quorum{nodes: nodes, ctx: ctx, newCalls: make(limiter, maxRounds), holderCalls: make(limiter, maxRounds)}
	q.alarms = new(sync.Pool)
	q.newSurveys = semaphore.NewWeighted(maxSurveyedKeys)
	q.waiterSurveys = semaphore.NewWeighted(maxSurveyedKeys)
	q.reconnectTimeout = reconnectTimeout
	return q
}

// send fans an operation out to all nodes. It does not block, and so needs no goroutines.
func (q *quorum) send(op node.Op) *round { return q.sendWithHandoff(op, nil) }

// sendWithHandoff is like send for a release. The handoff, which may be nil, follows it on each node.
func (q *quorum) sendWithHandoff(op node.Op, handoff *queue.Departure) *round {
	r := newRound(q)
	r.op = op
	r.handoff = handoff
	for i, n := range q.nodes {
		if handoff == nil {
			n.Send(r.newCall(i, &r.op))
		} else {
			n.SendInOrder(r.newCall(i, &r.op), handoff.Call())
		}
	}
	return r
}

// run sends an idempotent operation when there is room, and waits until the condition holds. If the
// connections fail, it retries once.
func (q *quorum) run(ctx context.Context, room limiter, op node.Op, t timeouts, until func(tally) bool) *round {
	return retryOnce(ctx, func() *round {
		if room.enter(ctx) != nil {
			return newRound(q)
		}
		defer room.leave()
		r := q.send(op)
		r.wait(ctx, t, until)
		return r
	})
}

// runOnAll runs an operation and waits for all nodes.
func (q *quorum) runOnAll(ctx context.Context, op node.Op, t timeouts) votes {
	return q.run(ctx, q.newCalls, op, t, tally.complete).votes()
}

// any reports whether some node satisfies f.
func (q *quorum) any(f func(*node.Node) bool) bool { return slices.ContainsFunc(q.nodes, f) }

// majority returns how many of total nodes form a quorum.
func majority(total int) int { return total/2 + 1 }

// A tally counts the votes on one operation.
type tally struct {
	total           int // all configured nodes, including those that are down
	yes, no, failed int
	timedOut        bool // the nodes that had not voted in time count as failed
	premature       bool // a node has timed out while it was coming back, so its silence means nothing
}

func (t *tally) add(v node.Vote) {
	switch v {
	case node.Yes:
		t.yes++
	case node.No:
		t.no++
	case node.Failed:
		t.failed++
	}
}

func (t tally) pending() int { return t.total - t.yes - t.no - t.failed }

// won reports whether a majority voted yes.
func (t tally) won() bool { return t.yes >= majority(t.total) }

// rejected reports whether so many nodes voted no that the others are not a majority.
func (t tally) rejected() bool { return t.total-t.no < majority(t.total) }

// inconclusive reports whether the operation can no longer be won, but the failed nodes could have won it.
func (t tally) inconclusive() bool {
	return t.yes+t.pending() < majority(t.total) && t.yes+t.failed >= majority(t.total)
}

// majorityReplied reports whether a majority voted yes or no.
func (t tally) majorityReplied() bool { return t.yes+t.no >= majority(t.total) }

// divided reports whether a majority has replied without deciding, so that the other nodes do.
func (t tally) divided() bool { return t.majorityReplied() && !t.won() && !t.rejected() }

// The remaining methods are the conditions that a caller can wait for. Each implies the one before.

// reachKnown reports whether a majority has replied or cannot reply, which distinguishes contention
// from an outage. After a rejection it no longer matters.
func (t tally) reachKnown() bool {
	outage := t.total-t.failed < majority(t.total)
	return t.majorityReplied() || outage || t.rejected()
}

// decided reports whether no pending vote can change the outcome.
func (t tally) decided() bool { return t.reachKnown() && (t.won() || t.rejected() || t.inconclusive()) }

// complete reports whether all nodes have voted.
func (t tally) complete() bool { return t.pending() == 0 }

// votes holds one result per node, in the order of the configuration.
type votes []*node.Result

func (v votes) tally() tally {
	t := tally{total: len(v)}
	for _, r := range v {
		t.add(r.Vote)
	}
	return t
}

// count returns how many results satisfy f.
func (v votes) count(f func(*node.Result) bool) (n int) {
	for _, r := range v {
		if f(r) {
			n++
		}
	}
	return n
}

// majorityHas reports whether a majority of the results satisfies f.
func (v votes) majorityHas(f func(*node.Result) bool) bool { return v.count(f) >= majority(len(v)) }

// failures returns the errors of the failed nodes, or nil.
func (q *quorum) failures(v votes) *multierror.Error {
	var all *multierror.Error
	for i, r := range v {
		if r.Vote == node.Failed {
			all = multierror.Append(all, &NodeError{Node: q.nodes[i].Name(), Err: q.explain(i, r.Err)})
			all.ErrorFormat = oneLine
		}
	}
	return all
}

// explain turns the error of node i into a *ConfigError if a setting causes it.
func (q *quorum) explain(i int, err error) error { return configError(q.nodes[i].Explain(err)) }

// newError returns the error for an operation that was not won.
func (q *quorum) newError(ctx context.Context, op, resource string, outcome error, v votes) error {
	if q.ctx.Err() != nil {
		return ErrClosed
	}
	t := v.tally()
	return &QuorumError{
		Op: op, Resource: resource,
		Yes: t.yes, No: t.no, Failed: t.failed, Total: t.total,
		outcome: outcome, ctxErr: ctx.Err(), nodes: q.failures(v),
	}
}

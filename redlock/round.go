package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// A round collects the votes on one operation. It keeps receiving results after its caller has returned.
type round struct {
	quorum *quorum
	op     node.Op
	start  time.Time

	mu       sync.Mutex // guards the fields below; callbacks run without it
	slots    []slot
	tally    tally
	until    func(tally) bool // what the caller waits for, or nil
	wake     chan struct{}    // gets a value once until holds, unless then is set
	then     func()           // called once until holds
	observer func(i int, r *node.Result)
}

// A slot is one node's part of a round.
type slot struct {
	call    node.Call
	result  *node.Result // from the node
	counted *node.Result // result, or a timeout if that came first
}

var noReplyYet = &node.Result{Vote: node.Pending, Err: errors.New("no reply before the call returned")}

func newRound(q *quorum) *round {
	n := len(q.nodes)
	return &round{quorum: q, start: time.Now(), slots: make([]slot, n), tally: tally{total: n}}
}

func (r *round) sendTo(i int, op *node.Op) { r.quorum.nodes[i].Send(r.newCall(i, op)) }

func (r *round) newCall(i int, op *node.Op) *node.Call {
	r.slots[i].call = node.Call{Op: op, Receiver: r}
	return &r.slots[i].call
}

// Receive implements [node.Receiver].
func (r *round) Receive(i int, result *node.Result) {
	r.mu.Lock()
	r.slots[i].result = result
	observer := r.observer
	r.countLocked(i, result)
	r.unlockAndSignal()
	if observer != nil {
		observer(i, result)
	}
}

// countLocked counts a node's first vote. A failure after a timeout only replaces the cause.
func (r *round) countLocked(i int, result *node.Result) {
	s := &r.slots[i]
	switch {
	case s.counted == nil:
		s.counted = result
		r.tally.add(result.Vote)
	case result == s.result && result.Vote == node.Failed:
		s.counted = result
	}
}

// unlockAndSignal unlocks r.mu and signals the caller if its condition holds.
func (r *round) unlockAndSignal() {
	reached := r.until != nil && r.until(r.tally)
	wake, then := r.wake, r.then
	if reached {
		r.until = nil
	}
	r.mu.Unlock()
	switch {
	case reached && then != nil:
		then()
	case reached:
		wake <- struct{}{}
	}
}

// when calls then once the condition holds, on the goroutine that delivers the deciding vote.
func (r *round) when(until func(tally) bool, then func()) {
	r.mu.Lock()
	r.until = until
	r.then = then
	r.unlockAndSignal()
}

// signal sends one value on wake, which must have room, once the condition holds. It replaces an earlier condition.
func (r *round) signal(wake chan struct{}, until func(tally) bool) {
	r.mu.Lock()
	r.until = until
	r.wake = wake
	r.unlockAndSignal()
}

// reached is like signal with a new channel, which it returns.
func (r *round) reached(until func(tally) bool) <-chan struct{} {
	wake := make(chan struct{}, 1)
	r.signal(wake, until)
	return wake
}

// wait blocks until the condition holds, and returns the tally. Nodes that do not reply in time
// fail. It returns early if ctx is done or the manager closes.
func (r *round) wait(ctx context.Context, t timeouts, until func(tally) bool) tally {
	r.awaitReach(ctx, t.majority)
	if count := r.count(); until(count) {
		return count
	}
	timeout := t.straggler
	if left := t.majority - time.Since(r.start); left > 0 { // else the process was paused
		timeout = min(timeout, left)
	}
	if r.quorum.await(ctx, timeout, r.reached(until)) {
		r.timeOut(t.straggler)
	}
	return r.count()
}

// awaitReach waits until a majority has replied or cannot reply. After the timeout, the silent nodes fail.
func (r *round) awaitReach(ctx context.Context, timeout time.Duration) {
	left := timeout
	if timeout >= 2*napTime { // leaves time for the replies after a pause
		if r.nap(ctx, tally.reachKnown) {
			return
		}
		left -= min(time.Since(r.start), napTime) // any more was a pause of this process
	}
	if r.quorum.await(ctx, left, r.reached(tally.reachKnown)) {
		r.timeOut(timeout)
	}
}

// waitAtLeastBriefly is like wait, but gives the nodes maxStragglerWait from the start even if ctx is
// done or the manager is closing.
func (r *round) waitAtLeastBriefly(ctx context.Context, t timeouts, until func(tally) bool) {
	if canceled := !until(r.wait(ctx, t, until)); canceled {
		left := max(maxStragglerWait-time.Since(r.start), minRoundTrip)
		if r.quorum.awaitUnless(nil, nil, min(left, t.majority), r.reached(until)) {
			r.timeOut(time.Since(r.start).Round(time.Millisecond))
		}
	}
}

// timeOut fails the nodes that have not voted.
func (r *round) timeOut(after time.Duration) {
	failures := make(votes, len(r.quorum.nodes))
	for i, n := range r.quorum.nodes {
		missing := "no reply"
		if !n.Connected() {
			missing = "no connection"
		}
		failures[i] = &node.Result{Vote: node.Failed, Err: fmt.Errorf("%s within %v", missing, after), Unreachable: true}
	}
	r.mu.Lock()
	for i, failure := range failures {
		r.countLocked(i, failure)
	}
	r.unlockAndSignal()
}

// observe calls f with each node's result: at once for those that have arrived, and later for the others.
func (r *round) observe(f func(i int, r *node.Result)) {
	arrived := make(votes, 0, 8)
	r.mu.Lock()
	r.observer = f
	for i := range r.slots {
		arrived = append(arrived, r.slots[i].result)
	}
	r.mu.Unlock()
	for i, result := range arrived {
		if result != nil {
			f(i, result)
		}
	}
}

// count returns the current tally.
func (r *round) count() tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tally
}

// votes returns the results that have been counted so far.
func (r *round) votes() votes {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := make(votes, len(r.slots))
	for i := range r.slots {
		v[i] = cmp.Or(r.slots[i].counted, noReplyYet)
	}
	return v
}

// subscribers returns the most clients that one node has notified of a release.
func (r *round) subscribers() (most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.slots {
		if result := r.slots[i].result; result != nil {
			most = max(most, result.Subscribers)
		}
	}
	return most
}

// inDoubt reports whether a connection failed while the operation was in flight.
func (r *round) inDoubt() bool {
	return slices.ContainsFunc(r.votes(), func(result *node.Result) bool { return result.InDoubt })
}

package redlock

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/queue"
)

// A round collects the votes on one operation. It keeps receiving results after its caller has returned.
type round struct {
	quorum  *quorum
	op      node.Op
	handoff *queue.Departure // follows a release; may be nil
	start   time.Time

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
	call     node.Call
	redialed bool
	result   *node.Result // from the node
	counted  *node.Result // result, or a timeout if that came first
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
	reopened := r.reopenLocked()
	r.unlockAndSignal()
	r.redial(reopened)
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

// reopenLocked takes back the votes of the unreachable nodes if they would decide the round, and returns
// those nodes. A node may have returned since it was last dialed, and have lost the key.
func (r *round) reopenLocked() (reopened []int) {
	if !r.tally.divided() || r.tally.timedOut || !r.op.Repeatable() {
		return nil
	}
	for i := range r.slots {
		if s := &r.slots[i]; s.counted != nil && s.counted.Unreachable && !s.redialed {
			s.redialed = true
			s.result = nil
			s.counted = nil
			r.tally.failed--
			reopened = append(reopened, i)
		}
	}
	return reopened
}

// redial repeats the operation on some nodes, which dial at once if they are down.
func (r *round) redial(nodes []int) {
	for _, i := range nodes {
		op := r.op
		op.Background = true
		op.DialAfter = time.Now()
		r.quorum.nodes[i].Send(&node.Call{Op: &op, Receiver: r})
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

// reached sends one value on wake, which must have room, once the condition holds. It replaces an
// earlier condition, and returns wake.
func (r *round) reached(until func(tally) bool, wake chan struct{}) <-chan struct{} {
	r.mu.Lock()
	r.until = until
	r.wake = wake
	r.unlockAndSignal()
	return wake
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

// countLateVotes counts the nodes that have voted yes since they timed out, and returns the tally.
func (r *round) countLateVotes() tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.slots {
		if s := &r.slots[i]; s.result != s.counted && s.result != nil && s.result.Vote == node.Yes {
			s.counted = s.result
			r.tally.failed--
			r.tally.yes++
		}
	}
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

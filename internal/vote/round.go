package vote

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/queue"
)

// A Round collects the votes on one operation. It keeps receiving results after its caller has returned.
type Round struct {
	quorum  *Quorum
	Op      node.Op
	Handoff *queue.Departure // follows a release; may be nil
	Start   time.Time

	mu       sync.Mutex // guards the fields below; callbacks run without it
	slots    []slot
	tally    Tally
	until    func(Tally) bool // what the caller waits for, or nil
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

// NewRound returns a round that has sent nothing. Each node needs one call of SendTo or Receive, or else
// is given the round as its receiver.
func (q *Quorum) NewRound() *Round {
	n := len(q.Nodes)
	return &Round{quorum: q, Start: time.Now(), slots: make([]slot, n), tally: Tally{Total: n}}
}

// SendTo sends an operation, usually &r.Op, to node i. Calls for different nodes may be concurrent.
func (r *Round) SendTo(i int, op *node.Op) { r.quorum.Nodes[i].Send(r.newCall(i, op)) }

func (r *Round) newCall(i int, op *node.Op) *node.Call {
	r.slots[i].call = node.Call{Op: op, Receiver: r}
	return &r.slots[i].call
}

// Receive implements [node.Receiver].
func (r *Round) Receive(i int, result *node.Result) {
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
func (r *Round) countLocked(i int, result *node.Result) {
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
func (r *Round) reopenLocked() (reopened []int) {
	if !r.tally.Divided() || r.tally.TimedOut || !r.Op.Repeatable() {
		return nil
	}
	for i := range r.slots {
		if s := &r.slots[i]; s.counted != nil && s.counted.Unreachable && !s.redialed {
			s.redialed = true
			s.result = nil
			s.counted = nil
			r.tally.Failed--
			reopened = append(reopened, i)
		}
	}
	return reopened
}

// redial repeats the operation on some nodes, which dial at once if they are down.
func (r *Round) redial(nodes []int) {
	for _, i := range nodes {
		op := r.Op
		op.Background = true
		op.DialAfter = time.Now()
		r.quorum.Nodes[i].Send(&node.Call{Op: &op, Receiver: r})
	}
}

// unlockAndSignal unlocks r.mu and signals the caller if its condition holds.
func (r *Round) unlockAndSignal() {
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

// When calls then once the condition holds, on the goroutine that delivers the deciding vote.
func (r *Round) When(until func(Tally) bool, then func()) {
	r.mu.Lock()
	r.until = until
	r.then = then
	r.unlockAndSignal()
}

// Reached returns a channel that is ready once the condition holds. It replaces an earlier condition.
func (r *Round) Reached(until func(Tally) bool) <-chan struct{} {
	return r.signalOn(until, make(chan struct{}, 1))
}

// signalOn sends one value on wake, which must have room, once the condition holds. It replaces an
// earlier condition, and returns wake.
func (r *Round) signalOn(until func(Tally) bool, wake chan struct{}) <-chan struct{} {
	r.mu.Lock()
	r.until = until
	r.wake = wake
	r.then = nil
	r.unlockAndSignal()
	return wake
}

// Observe calls f with each node's result: at once for those that have arrived, and later for the others.
func (r *Round) Observe(f func(i int, r *node.Result)) {
	arrived := make(Votes, 0, 8)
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

// Tally returns the current tally.
func (r *Round) Tally() Tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tally
}

// CountLateVotes counts the nodes that have voted yes since they timed out, and returns the tally.
func (r *Round) CountLateVotes() Tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.slots {
		if s := &r.slots[i]; s.result != s.counted && s.result != nil && s.result.Vote == node.Yes {
			s.counted = s.result
			r.tally.Failed--
			r.tally.Yes++
		}
	}
	return r.tally
}

// Votes returns the results that have been counted so far.
func (r *Round) Votes() Votes {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := make(Votes, len(r.slots))
	for i := range r.slots {
		v[i] = cmp.Or(r.slots[i].counted, noReplyYet)
	}
	return v
}

// Subscribers returns the most clients that one node has notified of a release.
func (r *Round) Subscribers() (most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.slots {
		if result := r.slots[i].result; result != nil {
			most = max(most, result.Subscribers)
		}
	}
	return most
}

// InDoubt reports whether a connection failed while the operation was in flight.
func (r *Round) InDoubt() bool {
	return slices.ContainsFunc(r.Votes(), func(result *node.Result) bool { return result.InDoubt })
}

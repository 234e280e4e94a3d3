// Package wait decides whose turn it is to acquire a lock.
//
// It is advisory. It never writes a lock's key: it calls an [Acquirer], and only that can grant
// the lock. A mistake here, or the loss of a queue, costs order or time, and never safety.
//
// Callers wait at two levels:
//
//   - Within a process, the callers for one resource form a line (line.go). Only the first has a seat
//     and contacts the nodes, or the first n if the resource has n permits.
//   - Each seat has a ticket in a queue on every node (queue.go, queue.lua). A holder that came through
//     the queue sends a handoff behind its release (turn.go), and the nodes offer the lock to the next ticket.
//
// The seats also poll the queue about once a second, which covers expiry, lost messages, data loss
// and frozen waiters (poll.go). If the holder did not come through the queue, or the nodes have
// none, they rely on the release channel (releases.go) and on retries (retry.go). Processes that wait
// without the queue get their share through outsiders.go.
//
// Most tests use the public API: see queue_test.go and outsider_test.go in package redlock.
package wait

import (
	"context"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// Config configures a [Room].
type Config struct {
	Nodes []*node.Node
	Owner string // labels this process's waiters

	RetryDelayMin, RetryDelayMax time.Duration // of the default backoff

	Timeout       time.Duration // for a majority to reply about a queue
	MaxOutageTime time.Duration // of failed attempts that make an outage however few they are; 0 for no limit
}

// A Request describes one caller's wait.
type Request struct {
	Acquirer Acquirer
	Key      string
	Permits  int           // 0 for a plain lock
	TTL      time.Duration // the caller's, as a guess at that of other holders

	Wait     time.Duration                   // 0 for no limit, in which case an outage ends the wait
	Attempts int                             // 0 for no limit
	Backoff  func(attempt int) time.Duration // nil for the default
}

// An Acquirer acquires locks for one caller. It is called on the caller's goroutine.
type Acquirer interface {
	// Acquire makes one attempt.
	Acquire(ctx context.Context, a Attempt) Outcome

	// HeldHere reports whether another caller of this process has the lock, so that [Room.Ended] will follow.
	HeldHere() bool
}

// An Attempt is the argument of [Acquirer.Acquire].
type Attempt struct {
	Permit  int   // node.NoPermit for a plain lock
	ReadTTL bool  // a failure is likely, and should report Outcome.Expiry
	Turn    *Turn // for the lock to keep until it ends; may be nil
}

// An Outcome is the result of an attempt.
type Outcome struct {
	Verdict Verdict
	Err     error // nil if acquired, and may be nil if the attempt was interrupted

	// These describe the holder of a lock that is taken.
	Expiry  time.Duration // how long it lasts; 0 if that is not known
	Foreign string        // its token, if another library has generated that
}

// A Verdict classifies an [Outcome].
type Verdict uint8

// The verdicts.
const (
	Acquired    Verdict = iota
	Taken               // a majority replied, but did not grant the lock
	NoQuorum            // no majority replied
	Interrupted         // by the context
	Failed              // retrying is pointless
)

// A Result is the end of a wait.
type Result struct {
	Acquired bool
	Waited   bool  // the caller could not proceed at once
	Err      error // why the last attempt for the resource failed, possibly another caller's; may be nil
	Stopped  bool  // the context, Request.Wait or the room's context ended the wait
	Answered bool  // with Stopped: a majority has replied since callers began to wait
}

// A Room holds the waiting callers of one manager. It is safe for concurrent use.
type Room struct {
	cfg     Config
	ctx     context.Context // ends all waits
	surveys chan struct{}   // limits the surveys in flight

	// Calls that have not used the queue reuse these, which saves a third of their garbage.
	waiterPool, linePool sync.Pool

	// mu guards the fields below, and the lines with their waiters, seats and turns. Sending to a node is
	// forbidden while it is held, because a result can be delivered at once.
	mu        sync.Mutex
	lines     map[lineID]*line
	listeners map[string][]listener // by the key whose releases they want
	waits     int64                 // the calls that have had to wait
}

// NewRoom returns an empty room. Its waits end when ctx is done.
func NewRoom(ctx context.Context, cfg Config) *Room {
	return &Room{
		cfg:        cfg,
		ctx:        ctx,
		surveys:    make(chan struct{}, maxSurveys),
		waiterPool: sync.Pool{New: func() any { return new(waiter) }},
		linePool:   sync.Pool{New: func() any { return new(line) }},
		lines:      make(map[lineID]*line),
		listeners:  make(map[string][]listener),
	}
}

// Wait makes attempts, when it is the caller's turn, until one succeeds or the wait ends.
func (r *Room) Wait(ctx context.Context, req Request) Result {
	w := r.enter(req)
	defer w.exit()
	result := w.run(ctx)
	result.Waited = w.waited
	return result
}

// Contended reports whether anyone, here or elsewhere, is known to wait for a resource. It does no I/O.
func (r *Room) Contended(key string, permits int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.lines[lineID{key, permits}]
	if l == nil {
		return false
	}
	waitsHere := l.waiters.first != nil
	if permits > 0 { // a caller with a seat may be about to find another permit free
		waitsHere = l.unseated != nil || l.releases.seats > 0
	}
	return waitsHere || l.contendedLocked()
}

func (r *Room) majority() int { return len(r.cfg.Nodes)/2 + 1 }

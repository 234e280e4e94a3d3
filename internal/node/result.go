package node

import (
	"errors"
	"time"

	"github.com/redlock-go/redlock/internal/grace"
)

// A Vote is a node's answer to an operation.
type Vote uint8

// The votes.
const (
	Pending Vote = iota // no result yet
	Yes                 // acquired, extended, released or found
	No                  // the key is missing, or belongs to someone else
	Failed              // no usable reply
)

// A Result is a node's vote and what it reported with it. Results are shared and must not be modified.
type Result struct {
	Vote Vote
	Err  error // why the vote is Failed; see [Node.Explain]

	Unreachable bool // with Failed: a retry on a new or working connection may succeed
	InDoubt     bool // with Unreachable: the command may have executed

	// These describe the key that a read or a rejected acquire found.
	Exists     bool
	Token      string
	TTL        time.Duration // negative if the key does not expire or the TTL is unknown
	Unreadable error         // ErrWrongType or ErrLongValue; Token is then not the whole token
	SameToken  bool          // an acquire found its own token

	Fence       uint64 // the key's fencing token, or 0
	Subscribers int    // how many clients a release notified
	Discovered  bool   // an extend found the key although the node never confirmed setting it

	// An advisory operation that votes Yes sets some of these.
	Place  *Place     // after a join
	Count  int        // of the waiters after one has left, or of all in a list
	Owners []string   // of the first in a list
	Keys   []KeyState // for each key of a survey
	Status *Status    // of a job, before any write
}

// Holds reports whether a read found token in the key.
func (r *Result) Holds(token string) bool { return r.Exists && r.Unreadable == nil && r.Token == token }

// Foreign reports whether the key has a value that this library has not generated. It may be a caller-chosen token,
// the lock of another library, or the application's data.
func (r *Result) Foreign() bool {
	return r.Unreadable != nil || r.Exists && !isOurs(r.Token) && r.Token != WriterWaits
}

// InGrace reports whether the node has not voted on an acquire because of its grace period.
func (r *Result) InGrace() bool { return errors.Is(r.Err, grace.Err) }

// Failure returns a Failed result.
func Failure(err error) *Result { return &Result{Vote: Failed, Err: err} }

// The reasons for [Result.Unreadable].
var (
	ErrWrongType = errors.New("the key holds data that is not a lock (WRONGTYPE)")
	ErrLongValue = errors.New("the key holds a value of 1024 bytes or more, which is neither read nor deleted")
)

var (
	yes        = &Result{Vote: Yes}
	no         = &Result{Vote: No}
	discovered = &Result{Vote: Yes, Discovered: true}
	inGrace    = Failure(grace.Err)
)

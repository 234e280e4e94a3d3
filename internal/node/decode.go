package node

import (
	"bytes"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

const (
	// MaxTTL is the longest TTL. Sums of a few such durations do not overflow.
	MaxTTL = 100 * 365 * 24 * time.Hour

	// maxValue is how many bytes of a value the scripts return. Our own values are shorter.
	maxValue = 1024
)

// implausible is the result for a reply that the command cannot have.
var implausible = Failure(link.ErrProtocol)

// decode turns a reply into a vote. It is strict, so that a connection that is out of sync never
// looks like a grant.
func decode(kind opKind, r *link.Reply) *Result {
	if r.Kind == link.KindError {
		return decodeError(kind, r)
	}
	switch kind {
	case opSet:
		return decodeSet(r, r.IsNil())
	case opSetByScript:
		return decodeSet(r, r.IsInteger(1))
	case opPing:
		return yesOrNo(r.IsInteger(1), false)
	case opAcquire, opTakeOver:
		return decodeAcquire(r)
	case opRead:
		if r.IsNil() {
			return no
		}
		return decodeKey(Yes, r)
	case opRepair:
		if r.IsInteger(2) {
			return takenByReaders
		}
	case opRelease:
		if r.Kind == link.KindInteger && r.N > 1 {
			return &Result{Vote: Yes, Subscribers: int(r.N - 1)}
		}
	}
	return yesOrNo(r.IsInteger(1), r.IsInteger(0))
}

func yesOrNo(isYes, isNo bool) *Result {
	switch {
	case isYes:
		return yes
	case isNo:
		return no
	}
	return implausible
}

func decodeError(kind opKind, r *link.Reply) *Result {
	if kind == opPing && r.HasCode("NOPERM") && bytes.Contains(r.Text, []byte(" to access ")) {
		return yes // the ACL allows scripts, and need not cover the key of the ping
	}
	if !r.HasCode("WRONGTYPE") {
		return &Result{Vote: Failed, Err: r.Error(), Unreachable: r.NeedsReconnect()}
	}
	result := &Result{Vote: No, Exists: true, TTL: -1, Unreadable: ErrWrongType}
	if kind == opRead {
		result.Vote = Yes
	}
	return result
}

// decodeSet decodes the reply to a plain acquire. Unless the key was set, it is the existing value.
func decodeSet(r *link.Reply, wasSet bool) *Result {
	switch {
	case wasSet:
		return yes
	case r.Kind == link.KindString && !r.Null:
		return describeKey(No, r.Text, -1)
	}
	return implausible
}

// decodeAcquire decodes the reply of acquire.lua.
func decodeAcquire(r *link.Reply) *Result {
	switch {
	case r.IsInteger(1):
		return yes
	case r.IsInteger(2):
		return &Result{Vote: No, Exists: true, TTL: -1, SameToken: true}
	case r.Kind == link.KindInteger && r.N > 2:
		return &Result{Vote: Yes, Fence: uint64(r.N)}
	}
	return decodeKey(No, r)
}

// decodeKey decodes a key's value and PTTL.
func decodeKey(vote Vote, r *link.Reply) *Result {
	if len(r.Items) != 2 {
		return implausible
	}
	value, pttl := r.Items[0], r.Items[1]
	validValue := value.Text != nil && len(value.Text) <= maxValue
	validTTL := pttl.Kind == link.KindInteger && pttl.N >= -1
	if !validValue || !validTTL {
		return implausible
	}
	return describeKey(vote, value.Text, time.Duration(min(pttl.N, MaxTTL.Milliseconds()))*time.Millisecond)
}

func describeKey(vote Vote, value []byte, ttl time.Duration) *Result {
	result := &Result{Vote: vote, Exists: true, TTL: ttl}
	result.Token, result.Fence = parseValue(string(value[:min(len(value), maxValue)]))
	if len(value) >= maxValue {
		result.Unreadable = ErrLongValue
	}
	return result
}

package node

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/redlock-go/redlock/internal/link"
)

const (
	minBatch = 3  // fewer releases are cheaper as single scripts
	maxBatch = 64 // keeps the script short for the server's other clients
)

// A batcher collects the releases that would go out in the same write anyway, so that one script
// performs them all. Starting a script is most of what a release costs the server.
type batcher struct {
	calls     []*Call
	hashes    []uint64 // of their keys
	forgotten bool     // the server has lost the script
	enabled   bool     // the server may accept a script with several keys; a sharded one does not
}

// conflicts reports whether op may concern the key of a waiting release, which it must not overtake.
func (b *batcher) conflicts(op *Op) bool { return slices.Contains(b.hashes, op.hash) }

// addToBatchLocked holds c back until the next write, and reports whether it did.
func (n *Node) addToBatchLocked(c *Call) bool {
	b := &n.batcher
	if !c.Op.Batchable || !b.enabled || !n.transport.StatusLocked().WillWrite {
		return false
	}
	b.calls = append(b.calls, c)
	b.hashes = append(b.hashes, c.Op.hash)
	if len(b.calls) == maxBatch {
		n.flushBatchLocked()
	}
	return true
}

// flushBatchLocked sends the waiting releases, as a batch if possible.
func (n *Node) flushBatchLocked() {
	b := &n.batcher
	calls := slices.Clone(b.calls)
	b.calls = slices.Delete(b.calls, 0, len(calls))
	b.hashes = b.hashes[:0]
	if len(calls) >= minBatch {
		n.transmitLocked(&batch{n, calls}, link.Background)
		return
	}
	for _, c := range calls {
		n.transmitLocked((*command)(c), link.Background)
	}
}

// A batch is the command for several releases. Each keeps its own claim and result.
type batch struct {
	node  *Node
	calls []*Call
}

func (b *batch) Request(buf []string) link.Request {
	buf = append(buf, strconv.Itoa(len(b.calls)))
	for _, c := range b.calls {
		buf = append(buf, c.Op.key)
	}
	for _, c := range b.calls {
		buf = append(buf, c.Op.token)
	}
	return link.Request{Script: batchScript, Args: append(buf, b.node.layout.db), SendSource: b.node.batcher.forgotten}
}

// Done gives each release its digit of the reply, or the failure of the whole batch.
func (b *batch) Done(r *link.Result) (plausible bool) {
	digits := r.Reply.Text
	onlyDigits := len(bytes.Trim(digits, "0123456789")) == 0
	succeeded := r.Reply.Kind == link.KindString && len(digits) == len(b.calls) && onlyDigits
	plausible = succeeded || r.Err != nil
	part := *r
	if !plausible {
		part = link.Result{Err: link.ErrProtocol, Unknown: true}
	}
	if r.Reply.Kind == link.KindError {
		b.resendLocked(r)
		return true
	}
	b.node.batcher.forgotten = false
	for i, c := range b.calls {
		if succeeded {
			part.Reply = link.Reply{Kind: link.KindInteger, N: int64(digits[i] - '0')}
		}
		(*command)(c).Done(&part)
	}
	return plausible
}

// resendLocked repeats the releases of a batch that the server has refused, which has changed nothing.
func (b *batch) resendLocked(refusal *link.Result) {
	n := b.node
	n.batcher.forgotten = refusal.Reply.HasCode("NOSCRIPT")
	n.batcher.enabled = refusal.Reply.HasCode("NOSCRIPT", "BUSY") // else it stays off until the next connection
	for _, c := range b.calls {
		if !(*command)(c).resendWithSourceLocked() {
			(*command)(c).Done(refusal)
		}
	}
}

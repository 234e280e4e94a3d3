package redlock

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

const (
	busyCalls  = 16               // a manager with more calls in progress gathers its releases
	leastBatch = 3                // fewer releases cost a server less one by one
	mostBatch  = 64               // so many hold a server up for about 0.1 ms
	batchPause = 10 * time.Second // a node gets no batch for so long after one has left a key
)

// batcher gathers the releases of callers that unlock at the same moment, and sends them
// as one script. That gives 64 callers a tenth more locks a second, and 1,024 a quarter
// more. Each release keeps its own claims and its own ballot.
type batcher struct {
	mu      sync.Mutex // no other is taken under it
	waiting []*ballot  // guarded by mu
}

// send has the release in b sent soon. The first caller yields once, so that others can
// add theirs, and then sends for all.
func (q *batcher) send(b *ballot) {
	q.mu.Lock()
	q.waiting = append(q.waiting, b)
	first := len(q.waiting) == 1
	q.mu.Unlock()
	if !first {
		return
	}
	runtime.Gosched()
	q.mu.Lock()
	all := q.waiting
	q.waiting = make([]*ballot, 0, mostBatch)
	q.mu.Unlock()
	for some := range slices.Chunk(all, mostBatch) {
		b.sendBatch(some)
	}
}

// sendBatch sends the releases of the ballots to all nodes.
func (ns *nodeSet) sendBatch(ballots []*ballot) {
	var r *request // one for all nodes, but where their databases differ
	batches := make([]batch, len(ns.all))
	for i, n := range ns.all {
		if len(ballots) >= leastBatch && (i == 0 || n.db != ns.all[i-1].db) {
			r = batchRequest(ballots, n.db)
		}
		batches[i] = batch{n, r, ballots}
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for i := range batches {
		batches[i].sendLocked()
	}
}

// batchRequest joins the releases of the ballots.
func batchRequest(ballots []*ballot, db string) *request {
	args := append(make([]string, 0, 2*mostBatch+2), strconv.Itoa(len(ballots)))
	for _, b := range ballots {
		args = append(args, b.seats[0].request.of.key)
	}
	for _, b := range ballots {
		args = append(args, b.seats[0].request.token)
	}
	return batchKind.request(false, append(args, db)...)
}

// batch is one command to one node, in place of the releases of several ballots.
type batch struct {
	node    *node
	request *request // nil: they are too few
	ballots []*ballot
}

func (c *batch) release(b *ballot) *command { return &b.seats[c.node.index] }

// sendLocked sends the batch, or its releases one by one if the node is not to get them all at once.
func (c *batch) sendLocked() {
	n := c.node
	needless := func(b *ballot) bool { return c.release(b).request.of.claims[n.index].phase == gone }
	failed := !n.batchFailed.IsZero()
	if c.request == nil || c.request.TooLong() || slices.ContainsFunc(c.ballots, needless) ||
		failed && time.Since(n.batchFailed) < batchPause {
		for _, b := range c.ballots {
			n.sendLocked(c.release(b))
		}
		return
	}
	if failed { // the server may have forgotten the script
		c.request, n.batchFailed = c.request.inFull(), time.Time{}
	}
	for _, b := range c.ballots {
		n.noteLocked(c.release(b))
	}
	if err := n.link.SendLocked(c); err != nil {
		c.Done(&link.Result{Err: err})
	}
}

// Request is what a link sends.
func (c *batch) Request() *link.Request { return &c.request.Request }

// Done gives each release its part of the result. One that has not deleted its key is sent
// again alone: another key may have failed the script, or a proxy may keep this one elsewhere.
func (c *batch) Done(r *link.Result) (fits bool) {
	digits, part := r.Reply.Text, *r
	answered := r.Reply.Kind == '$' && len(digits) == len(c.ballots) && len(bytes.Trim(digits, "01")) == 0
	if fits = answered || r.Err != nil || r.Reply.Kind == '-'; !fits {
		part = link.Result{Err: link.ErrOutOfStep, Lost: true}
	}
	for i, b := range c.ballots {
		switch release := c.release(b); {
		case part.Err != nil:
			release.Done(&part)
		case answered && digits[i] == '1':
			part.Reply = link.Reply{Kind: ':', Text: digits[i : i+1]} // as release.lua says it
			release.Done(&part)
		default:
			c.node.batchFailed = time.Now()
			if !c.node.sendTextLocked(release) {
				release.Done(&link.Result{Err: errors.New("has not deleted the key yet")})
			}
		}
	}
	return fits
}

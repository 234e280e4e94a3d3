package redlock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// The release of a chosen token cannot be repeated, because the first may have let the token's next
// user in. If it is lost, a key without expiry would stay forever. Such a lock is therefore released
// in two steps that can both be repeated. First its keys are retired: they pass to an heir, a record
// with a fresh token and an expiry, and the resource stays locked. Then the heir is released, but only
// on nodes where no copy of the first step can still execute. Elsewhere it expires.

const (
	heirTTL        = 10 * time.Second
	retireInterval = 250 * time.Millisecond // between two attempts at the first step
)

var retireInDoubt = &node.Result{
	Vote: node.Failed, Err: errors.New("an earlier release has no reply yet, so the key is left to expire"),
}

// A retirement is the first step of a release. It belongs to the lease's releasing activity.
type retirement struct {
	heir     *node.Record
	reached  []bool    // by node: it may have the heir's key
	deadline time.Time // after which the heir may expire, and the token may have a new user
}

// releaseInTwoSteps returns the votes on the first step, or those on the second if that has reached no
// majority. If the first reaches none, it is retried in the background for as long as that is safe.
func (c *chosenToken) releaseInTwoSteps(ctx context.Context) *vote.Round {
	m, l := c.m, c.lock
	first := c.retirement == nil || !before(time.Now(), c.retirement.deadline)
	if first {
		c.retirement = c.newRetirement()
	}
	current := c.retirement
	retired := vote.RetryOnce(ctx, func() *vote.Round { return c.retire(ctx) })
	if t := retired.Tally(); !t.MajorityReplied() && !t.Rejected() {
		m.unlist(l)
		if first && m.calls.Enter() {
			m.tasks.Go(func() {
				defer m.calls.Leave()
				c.keepRetiring(current)
			})
		}
		return retired
	}
	if released := c.releaseHeir(ctx); !released.Tally().MajorityReplied() {
		return released
	}
	return retired
}

func (c *chosenToken) newRetirement() *retirement {
	m, l := c.m, c.lock
	nodes := len(m.quorum.Nodes)
	heir := node.NewRecord(l.record.Key, node.NewToken(&m.cfg.Owner), nodes, false)
	heir.NoteTTL(heirTTL)
	return &retirement{heir: heir, reached: make([]bool, nodes), deadline: time.Now().Add(heirTTL / 2)}
}

// retire sends the first step, and returns the votes. A node on which an earlier copy may still execute
// has failed, whatever its reply.
func (c *chosenToken) retire(ctx context.Context) *vote.Round {
	m, l := c.m, c.lock
	defer m.leaveRelease(m.enterRelease(ctx))
	r := c.retirement
	c.locateKeys(ctx)
	op := node.Retire(l.record, r.heir)
	var returned atomic.Bool
	defer returned.Store(true)
	op.TooLate = func() bool { return returned.Load() || !before(time.Now(), r.deadline) }
	sent := m.quorum.Send(op)
	sent.Wait(ctx, m.releaseTimeouts(l), vote.Tally.Complete)

	r.heir.End()
	settled := m.quorum.NewRound()
	settled.Op = op
	for i, result := range sent.Votes() {
		n := m.quorum.Nodes[i]
		if n.MayHaveReleased(l.record) {
			r.reached[i] = true
			n.LeaveToExpire(r.heir)
		}
		if result.Vote != node.Failed && n.MayHold(l.record) {
			result = retireInDoubt
		}
		settled.Receive(i, result)
	}
	return settled
}

// releaseHeir ends the retirement with its second step, which the nodes retry by themselves.
func (c *chosenToken) releaseHeir(ctx context.Context) *vote.Round {
	m, l := c.m, c.lock
	heir := c.reclaimHeir()
	released := m.releaseAndWait(ctx, l, node.Release(heir), vote.Tally.Decided)
	if released.ShouldRetry(ctx) {
		return m.quorum.Run(ctx, m.quorum.HolderCalls, node.Release(heir), m.cfg.timeouts(l.lease.ttl), vote.Tally.Decided)
	}
	return released
}

// reclaimHeir ends the first step, and returns the heir, which may now be released where that is safe.
func (c *chosenToken) reclaimHeir() *node.Record {
	m, l := c.m, c.lock
	r := c.retirement
	c.retirement = nil
	for i, n := range m.quorum.Nodes {
		if r.reached[i] && !n.MayHold(l.record) {
			n.Reclaim(r.heir)
		}
	}
	return r.heir
}

// retireAttempt releases the keys of a failed attempt that may have lost their expiry. Unlike Unlock, it
// cannot go on in the background: once the call has failed, another process may use the token, or resume
// the lock. It can therefore delay the call by half of heirTTL, even beyond [Config.NodeTimeout].
func (c *chosenToken) retireAttempt(ctx context.Context) {
	m := c.m
	r := c.newRetirement()
	c.retirement = r
	for more := true; more; more = m.quorum.Sleep(ctx, retireInterval, nil) && before(time.Now(), r.deadline) {
		if t := c.retire(ctx).Tally(); t.MajorityReplied() || t.Rejected() {
			m.quorum.Send(node.Release(c.reclaimHeir()))
			return
		}
	}
}

// keepRetiring repeats the first step until a majority replies. When the manager closes, it makes one
// more attempt.
func (c *chosenToken) keepRetiring(r *retirement) {
	m := c.m
	for before(time.Now(), r.deadline) {
		closing := !m.quorum.Sleep(m.ctx, retireInterval, nil)
		if c.retireAgain(r) || closing {
			return
		}
	}
}

// retireAgain makes one attempt, and reports whether the retirement has ended.
func (c *chosenToken) retireAgain(r *retirement) (ended bool) {
	m, l := c.m, c.lock
	for busy := l.lease.tryBegin(releasing); busy != nil; busy = l.lease.tryBegin(releasing) {
		<-busy // an Unlock, whose waits are bounded
	}
	defer l.lease.finish(releasing)
	if c.retirement != r {
		return true
	}
	// Once this manager has taken the keys over, they may have passed to anybody.
	if takenOver := !l.record.Reserved(); !takenOver && !c.retire(m.ctx).Tally().MajorityReplied() {
		return false
	}
	c.releaseHeir(m.ctx)
	return true
}

// releasePermanent releases the locks without expiry that Close has ended. Once ctx is done, one step has to do.
func releasePermanent(ctx context.Context, tokens []*chosenToken) {
	ctx = vote.DespiteClose(ctx)
	var releases errgroup.Group
	releases.SetLimit(closeChunk)
	for _, c := range tokens {
		releases.Go(func() error {
			if done := ctx.Err() != nil; !done {
				return c.m.release(ctx, c.lock, done)
			}
			c.m.sendRelease(c.lock, c.timely(node.Release(c.lock.record)))
			return nil
		})
	}
	_ = releases.Wait() // drainNodes reports what is left
}

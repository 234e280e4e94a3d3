package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// The release of a reusable token cannot be repeated, because the first may have let the token's next
// user in. If it is lost, a key without expiry would stay forever. Such a lock is therefore released
// in two steps that can both be repeated. First its keys are retired: they pass to an heir, an entry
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
	heir     *node.Entry
	reached  []bool    // by node: it may have the heir's key
	deadline time.Time // after which the heir may expire, and the token may have a new user
}

func needsTwoSteps(l *Lock) bool { return l.entry.Reusable() && l.entry.NoExpiry }

// releaseInTwoSteps returns the votes on the first step, or those on the second if that has reached no
// majority. If the first reaches none, it is retried in the background for as long as that is safe.
func (m *Manager) releaseInTwoSteps(ctx context.Context, l *Lock) *round {
	first := l.lease.retirement == nil || !before(time.Now(), l.lease.retirement.deadline)
	if first {
		l.lease.retirement = m.newRetirement(l)
	}
	current := l.lease.retirement
	retired := m.retire(ctx, l)
	if m.quorum.reconnector.shouldRetry(ctx, retired) {
		retired = m.retire(ctx, l)
	}
	if t := retired.count(); !t.majorityReplied() && !t.rejected() {
		m.unlist(l)
		if first && m.calls.enter() {
			m.tasks.Go(func() error {
				defer m.calls.leave()
				m.keepRetiring(l, current)
				return nil
			})
		}
		return retired
	}
	if released := m.releaseHeir(ctx, l); !released.count().majorityReplied() {
		return released
	}
	return retired
}

func (m *Manager) newRetirement(l *Lock) *retirement {
	nodes := len(m.quorum.nodes)
	heir := node.NewEntry(l.entry.Key, node.NewToken(&m.cfg.Owner), nodes, false)
	heir.NoteTTL(heirTTL)
	return &retirement{heir: heir, reached: make([]bool, nodes), deadline: time.Now().Add(heirTTL / 2)}
}

// retire sends the first step, and returns the votes. A node on which an earlier copy may still execute
// has failed, whatever its reply.
func (m *Manager) retire(ctx context.Context, l *Lock) *round {
	defer m.leaveRelease(m.enterRelease(ctx))
	r := l.lease.retirement
	m.locateKeys(ctx, l)
	op := node.Retire(l.entry, r.heir)
	tooLate, returned := untilReturned(func() bool { return !before(time.Now(), r.deadline) })
	defer returned()
	op.TooLate = tooLate
	sent := m.quorum.send(op)
	sent.waitAtLeastBriefly(ctx, m.cfg.timeouts(l.lease.ttl), tally.complete)

	r.heir.End()
	settled := newRound(m.quorum)
	settled.op = op
	for i, result := range sent.votes() {
		n := m.quorum.nodes[i]
		if n.MayHaveReleased(l.entry) {
			r.reached[i] = true
			n.LeaveToExpire(r.heir)
		}
		if result.Vote != node.Failed && n.MayHold(l.entry) {
			result = retireInDoubt
		}
		settled.Receive(i, result)
	}
	return settled
}

// releaseHeir ends the retirement with its second step, which the nodes retry by themselves.
func (m *Manager) releaseHeir(ctx context.Context, l *Lock) *round {
	heir := m.reclaimHeir(l)
	timeout := m.cfg.timeouts(l.lease.ttl)
	released := m.sendRelease(l, node.Release(heir))
	released.waitAtLeastBriefly(ctx, timeout, tally.decided)
	if m.quorum.reconnector.shouldRetry(ctx, released) {
		released = m.quorum.run(ctx, m.quorum.holderCalls, node.Release(heir), timeout, tally.decided)
	}
	m.waiters.Notified(l.entry.Key, l.turn, released.subscribers())
	return released
}

// reclaimHeir ends the first step, and returns the heir, which may now be released where that is safe.
func (m *Manager) reclaimHeir(l *Lock) *node.Entry {
	r := l.lease.retirement
	l.lease.retirement = nil
	for i, n := range m.quorum.nodes {
		if r.reached[i] && !n.MayHold(l.entry) {
			n.Reclaim(r.heir)
		}
	}
	return r.heir
}

// retireAttempt releases the keys of a failed attempt that may have lost their expiry. Unlike Unlock, it
// cannot go on in the background: once the call has failed, another process may use the token, or resume
// the lock.
func (m *Manager) retireAttempt(ctx context.Context, l *Lock) {
	r := m.newRetirement(l)
	l.lease.retirement = r
	for more := true; more; more = m.quorum.sleep(ctx, retireInterval, nil) && before(time.Now(), r.deadline) {
		if t := m.retire(ctx, l).count(); t.majorityReplied() || t.rejected() {
			m.quorum.send(node.Release(m.reclaimHeir(l)))
			return
		}
	}
}

// keepRetiring repeats the first step until a majority replies. When the manager closes, it makes one
// more attempt.
func (m *Manager) keepRetiring(l *Lock, r *retirement) {
	for before(time.Now(), r.deadline) {
		closing := !m.quorum.sleep(m.ctx, retireInterval, nil)
		if m.retireAgain(l, r) || closing {
			return
		}
	}
}

// retireAgain makes one attempt, and reports whether the retirement has ended.
func (m *Manager) retireAgain(l *Lock, r *retirement) (ended bool) {
	for busy := l.lease.tryBegin(releasing); busy != nil; busy = l.lease.tryBegin(releasing) {
		<-busy // an Unlock, whose waits are bounded
	}
	defer l.lease.finish(releasing)
	if l.lease.retirement != r {
		return true
	}
	// Once this manager has taken the keys over, they may have passed to anybody.
	if takenOver := !l.entry.Reserved(); !takenOver && !m.retire(m.ctx, l).count().majorityReplied() {
		return false
	}
	m.releaseHeir(m.ctx, l)
	return true
}

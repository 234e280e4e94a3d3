package redlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// WithToken acquires the lock with the given token instead of a random one. The token
// has at most 512 bytes and no control characters.
//
// The nodes cannot tell two uses of a token apart, so prefer one that is unique to each acquisition.
// Another manager may use it, even for an attempt that fails, only once Unlock has returned nil,
// the lock has expired on the nodes or its holder has exited.
// If Unlock returns [ErrNoQuorum], call it again.
// After [ErrAlreadyHeld], [Manager.Resume] can take over the lock if its holder has exited or detached.
//
// A stalled server or network can still delay a release until it deletes the key of the token's next user, and a third
// process can then acquire the lock. To keep that rare, the release is not retried in the background. With
// [WithNoExpiry], it is retried for 5s, because the keys would otherwise stay forever. The same manager may use the
// token again at any time, and protects that use by closing its broken connections with CLIENT KILL. It cannot do that
// on a cluster or an existing client.
//
// If an acquisition has succeeded but its replies were lost, a retry returns ErrAlreadyHeld, and you can call
// Resume. Keys that remain on a minority are removed within a few seconds.
func WithToken(token string) LockOption {
	token = strings.Clone(token)
	return lockOptionFunc(func(o *lockOptions) {
		o.check.that(token != "", "token", "must not be empty; omit WithToken for a random token")
		o.check.add(checkToken(token))
		o.token = token
		o.callerChosen = true
	})
}

const maxToken = 512 // bytes

// checkToken validates a token that a caller has given.
func checkToken(token string) error {
	switch {
	case token == "":
		return configErrorf("token", "expected the token of a lock, got an empty one")
	case len(token) > maxToken:
		return configErrorf("token", "expected %d bytes at most, got %d", maxToken, len(token))
	case strings.ContainsFunc(token, unicode.IsControl):
		return configErrorf("token", "must not contain control characters")
	}
	return nil
}

// reserveToken waits until no other call of this manager uses the same given token for the key.
// It returns ErrAlreadyHeld if the manager holds the lock with that token.
func (a *acquisition) reserveToken(ctx context.Context) (unreserve func(), err error) {
	if a.opts.token == "" {
		return func() {}, nil
	}
	id := [2]string{a.key, a.opts.token}
	done := make(chan struct{})
	for {
		other, inUse := a.m.tokensInUse.LoadOrStore(id, done)
		if !inUse {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	unreserve = func() {
		a.m.tokensInUse.Delete(id)
		close(done)
	}
	if err := a.awaitPreviousUse(ctx); err != nil {
		unreserve()
		return nil, err
	}
	return unreserve, nil
}

var errInMargin = fmt.Errorf("%w until the margin of the token's previous use has passed", ErrTaken)

// awaitPreviousUse waits until the release of an ended lock with the same token has been sent. It does not
// wait for a margin, which may be longer than the caller wants to wait.
func (a *acquisition) awaitPreviousUse(ctx context.Context) error {
	for ctx.Err() == nil {
		previous := a.m.held.get(a.key)
		if previous == nil || previous.Token() != a.opts.token {
			return nil
		}
		if previous.Valid() {
			return fmt.Errorf("%w by this manager", ErrAlreadyHeld)
		}
		if a.m.marginLeft(previous) > 0 {
			return errInMargin
		}
		a.m.quorum.Sleep(ctx, vote.MinRoundTrip, nil)
	}
	return ctx.Err()
}

// A chosenToken removes the keys of a lock whose token the caller chose. Locks with generated tokens have none.
//
// A release compares only the token, and another process may use a chosen one next. A late release could
// therefore delete the key of that next user. So it is sent once, in time, and only to the nodes that are
// known to have the key. Keys on the other nodes are abandoned to the sweeper (withtoken_sweep.go). Keys without
// expiry are too costly to abandon, and are first retired to a generated token (withtoken_retire.go).
type chosenToken struct {
	m    *Manager
	lock *Lock

	keysUntil time.Time // before which the keys cannot expire on a majority; guarded by the lease's mutex

	// These belong to the lease's releasing activity.
	sent       bool        // Unlock has sent a release
	retirement *retirement // the one in progress, or nil
}

// release implements Unlock.
func (c *chosenToken) release(ctx context.Context) error {
	record := c.lock.record
	if c.sent && !record.Reserved() {
		return ErrReleased // the token may have a new user
	}
	var r *vote.Round
	if record.NoExpiry {
		r = c.releaseInTwoSteps(ctx)
	} else {
		r = c.releaseAndRecover(ctx)
	}
	if !c.sent {
		c.sent = true
		c.m.sweeper.add(c)
	}
	return c.m.concludeRelease(ctx, c.lock, r)
}

// releaseAndRecover releases the keys, and tries once more if the connections have failed.
func (c *chosenToken) releaseAndRecover(ctx context.Context) *vote.Round {
	r := c.releaseRound(ctx)
	switch {
	case !r.ShouldRetry(ctx):
		return r
	case r.InDoubt(): // if it has executed, the token's next user may have a key that a second one would delete
		return c.verifyRelease(ctx, r)
	}
	return c.releaseRound(ctx)
}

// releaseRound sends the release and waits for all votes. The token's next user may start when Unlock
// returns or the lock expires, and must not meet the release.
func (c *chosenToken) releaseRound(ctx context.Context) *vote.Round {
	defer c.m.leaveRelease(c.m.enterRelease(ctx))
	c.locateKeys(ctx)
	var returned atomic.Bool
	defer returned.Store(true)
	op := node.Release(c.lock.record)
	op.TooLate = func() bool { return returned.Load() || !keysOutstanding(c.lock) }
	return c.m.releaseAndWait(ctx, c.lock, op, vote.Tally.Complete)
}

// locateKeys checks the nodes that may have the key, so that it can be released where it exists.
func (c *chosenToken) locateKeys(ctx context.Context) {
	m, l := c.m, c.lock
	if !m.quorum.Any(func(n *node.Node) bool { return n.MayHold(l.record) && !n.Holds(l.record) }) {
		return
	}
	timeout := m.releaseTimeouts(l)
	if !l.record.NoExpiry {
		timeout = timeout.AtMost(time.Until(l.Until()) / 2)
	}
	m.quorum.Send(node.Check(l.record)).Wait(ctx, timeout, vote.Tally.Complete)
}

// verifyRelease checks the nodes whose reply to a release was lost, and returns the corrected votes.
func (c *chosenToken) verifyRelease(ctx context.Context, release *vote.Round) *vote.Round {
	m, l := c.m, c.lock
	timeout := m.cfg.timeouts(l.lease.ttl)
	checks := m.quorum.Run(ctx, m.quorum.HolderCalls, node.Check(l.record), timeout, vote.Tally.Complete)
	stillThere := checks.Votes()
	corrected := m.quorum.NewRound()
	for i, result := range release.Votes() {
		if result.InDoubt && stillThere[i].Vote == node.No {
			result = &node.Result{Vote: node.Yes}
		}
		corrected.Receive(i, result)
	}
	return corrected
}

// rollBack removes the keys of a failed attempt, which got the given votes. op releases them.
func (c *chosenToken) rollBack(ctx context.Context, op node.Op, v vote.Votes) {
	m, l := c.m, c.lock
	switch {
	case holderMayNeedOurKeys(v):
		c.abandon()
	case !l.record.NoExpiry:
		m.quorum.Send(c.timely(op))
	case m.interrupted(ctx): // there is no time for two steps, and nothing else will remove the keys
		op.TooLate = after(m.cfg.timeouts(l.lease.ttl).Majority)
		m.quorum.Send(op)
	default:
		c.retireAttempt(ctx)
	}
	m.sweeper.add(c)
}

// holderMayNeedOurKeys reports whether a failed attempt may have met a holder with the same token
// that has lost a node. That holder's repair takes the attempt's keys for its own.
func holderMayNeedOurKeys(v vote.Votes) bool {
	t := v.Tally()
	sameToken := v.Count(func(r *node.Result) bool { return r.SameToken })
	quorum := vote.Majority(t.Total)
	return sameToken > 0 && sameToken < quorum && sameToken+t.Failed+t.Pending() >= quorum
}

// lose removes the keys of a lock that has ended with ErrExpired or ErrLost.
func (c *chosenToken) lose(cause error) {
	if errors.Is(cause, ErrLost) { // the token's next user may hold the lock already
		c.abandon()
		c.m.unlist(c.lock)
	} else {
		c.releaseExpired()
	}
	c.m.sweeper.add(c)
}

// noteGrant records that a majority keeps the keys for ttl from start. The validity does not show that
// if WithMaxHold limits it. c may be nil.
func (c *chosenToken) noteGrant(start time.Time, ttl time.Duration) {
	if c == nil {
		return
	}
	c.lock.lease.mu.Lock()
	defer c.lock.lease.mu.Unlock()
	if until := start.Add(ttl - drift(ttl, c.m.cfg.DriftFactor)); outlasts(time.Now(), until, c.keysUntil) {
		c.keysUntil = until
	}
}

// releaseDeadline returns the last moment to send the release of an expired lock: just after the margin,
// and early enough to arrive before the keys expire. A sleep may separate the readings of these two bounds, so
// they are compared by the time that remains.
func (c *chosenToken) releaseDeadline() time.Time {
	ls := &c.lock.lease
	ls.mu.Lock()
	defer ls.mu.Unlock()
	delay := c.m.cfg.timeouts(ls.ttl).Straggler
	afterMargin := ls.until.Add(c.m.cfg.Margin + delay)
	beforeExpiry := c.keysUntil.Add(-min(delay, vote.MaxStragglerWait))
	now := time.Now()
	return now.Add(min(remaining(now, afterMargin), remaining(now, beforeExpiry)))
}

// releaseExpired releases the keys of an expired lock, or leaves them to expire if it is too late, as after a
// pause of the process. The token may then have its next user.
func (c *chosenToken) releaseExpired() {
	m, l := c.m, c.lock
	deadline := c.releaseDeadline()
	op := node.Release(l.record)
	op.TooLate = func() bool { return !before(time.Now(), deadline) }
	if op.TooLate() {
		m.forget(l)
	}
	m.sendRelease(l, op)
}

// abandon gives up the keys without releasing them.
func (c *chosenToken) abandon() {
	for _, n := range c.m.quorum.Nodes {
		n.Abandon(c.lock.record)
	}
}

// timely gives a deadline to a release that no call of Unlock waits for.
func (c *chosenToken) timely(op node.Op) node.Op {
	timeout := c.m.cfg.timeouts(c.lock.lease.ttl)
	op.TooLate = after(min(timeout.Majority, max(timeout.Straggler, time.Until(c.lock.Until()))))
	return op
}

// after returns a function that reports whether d has passed.
func after(d time.Duration) func() bool {
	deadline := time.Now().Add(d)
	return func() bool { return !before(time.Now(), deadline) }
}

package redlock

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
	"github.com/redlock-go/redlock/internal/wait"
)

// An acquisition is the progress of one call of Lock, TryLock, Do or Resume. Its steps nest:
//
//	wait     queues for the resource, and calls contend each time that it is the caller's turn
//	contend  repeats attempt while concurrent callers split the vote
//	attempt  is the Redlock algorithm: one token, one fan-out, one count
//
// attemptAndRecover repeats an attempt whose connections were not ready.
type acquisition struct {
	m     *Manager
	opts  lockOptions
	start time.Time

	// These describe the next attempt.
	key        string // of the resource, or of one of its permits
	readHolder bool   // it also reads the holder's TTL
	patient    bool   // it waits for a slow node that would decide it
	hasTurn    bool   // it is that of a reader which has waited, and so goes ahead of waiting writers
	turn       *wait.Turn

	lock    *Lock       // the result of the wait
	last    *vote.Round // the acquire round of the last attempt
	inDoubt bool        // an attempt has lost a reply, and may have left keys
	waited  bool
}

// acquire runs one way of acquiring a lock as a public call.
func (m *Manager) acquire(
	ctx context.Context, op, resource string, opts []LockOption,
	run func(*acquisition, context.Context) (*Lock, error),
) (lock *Lock, err error) {
	if err := m.begin(); err != nil {
		return nil, err
	}
	a := &acquisition{m: m, start: time.Now()}
	defer func() {
		m.calls.Leave() // before the hooks, which may close the manager
		a.report(ctx, lock, err)
	}()
	err = cmp.Or(a.opts.parse(m.cfg, resource, opts), ctx.Err())
	if err == nil {
		a.key = a.opts.key
		lock, err = run(a, ctx)
	}
	return lock, m.wrapError(ctx, op, resource, err)
}

const (
	maxSplitVotes     = 30
	maxSameRivals     = 3 // repetitions after which the rivals are taken for holders on a minority
	maxSplitVoteShift = 4 // caps the backoff after a split vote at 16 round trips
)

// contend makes attempts until one wins or the vote is not split. Without the retries, concurrent
// callers could each get a minority, and all report that a free resource is taken.
func (a *acquisition) contend(ctx context.Context) (*Lock, error) {
	a.last = nil
	unreserve, err := a.reserveToken(ctx)
	if err != nil {
		return nil, err
	}
	defer unreserve()
	var rivals rivalTracker
	for attempts := 1; ; attempts++ {
		// An attempt that waits holds up its rivals, so it waits for a slow node only once they seem to stay.
		a.patient = rivals.repeats == 1
		lock, err := a.attemptAndRecover(ctx)
		if err == nil || a.last == nil {
			return lock, err
		}
		v := a.last.Votes()
		rivals.update(v)
		if !isSplitVote(v) || rivals.repeats == maxSameRivals || attempts == maxSplitVotes {
			return nil, err
		}
		roundTrip := min(max(time.Since(a.last.Start), vote.MinRoundTrip), vote.MaxStragglerWait)
		if !a.m.quorum.Sleep(ctx, vote.Jitter(roundTrip<<min(attempts, maxSplitVoteShift)), nil) {
			return nil, err
		}
	}
}

// isSplitVote reports whether an attempt may have failed only because of concurrent attempts.
// A caller that got no node leaves the retry to those that did.
func isSplitVote(v vote.Votes) bool {
	t := v.Tally()
	for _, r := range v {
		sameHolder := func(other *node.Result) bool { return other.Exists && other.Token == r.Token }
		if v.MajorityHas(sameHolder) {
			return false
		}
	}
	return t.MajorityReplied() && !t.Won() && t.Yes+t.Pending() > 0
}

// A rivalTracker counts how often in a row the same tokens rejected an attempt. Contenders use a new
// token for each attempt, so a token that stays belongs to a holder.
type rivalTracker struct {
	tokens  string
	repeats int
}

func (t *rivalTracker) update(v vote.Votes) {
	var tokens strings.Builder
	for _, r := range v {
		tokens.WriteString(r.Token)
	}
	if tokens.Len() > 0 && tokens.String() == t.tokens {
		t.repeats++
		return
	}
	*t = rivalTracker{tokens: tokens.String()}
}

// attemptAndRecover repeats an attempt once if the nodes are not to blame for its failure: the
// connections were not ready, or this process was paused beyond the validity.
func (a *acquisition) attemptAndRecover(ctx context.Context) (*Lock, error) {
	lock, err := a.attempt(ctx)
	if !errors.Is(err, ErrNoQuorum) {
		return lock, err
	}
	first := a.last
	won := first.Tally().Won()
	paused := won && a.m.cfg.NodeTimeout == 0 && ctx.Err() == nil
	retry := paused || first.ShouldRetry(ctx)
	a.inDoubt = a.inDoubt || first.InDoubt()
	if retry {
		lock, err := a.attempt(ctx)
		if foundOwnKeys := errors.Is(err, ErrAlreadyHeld) && first.InDoubt(); !foundOwnKeys {
			return lock, err
		}
	}
	if won {
		return nil, err
	}
	return nil, a.explainFailure(ctx, first.Votes()) // by now, the nodes may have failed with a better cause
}

// attempt tries once to acquire the lock, and releases whatever it got if it fails.
func (a *acquisition) attempt(ctx context.Context) (*Lock, error) {
	room := a.m.quorum.NewCalls
	if err := room.Enter(ctx); err != nil {
		return nil, err
	}
	defer room.Leave()
	if a.m.ctx.Err() != nil {
		return nil, ErrClosed
	}
	start := time.Now() // before anything is sent, so that no node starts the TTL earlier
	l := a.newLock(start)
	a.last = a.m.quorum.Send(a.acquireOp(l))
	if err := a.establish(ctx, l, start); err != nil {
		a.rollBack(ctx, l)
		return nil, err
	}
	a.m.followAcquire(l, a.last)
	return l, nil
}

// newLock returns a lock that is not held yet. Each attempt has its own token, so that the delayed
// release of a failed attempt cannot delete the key of the next one.
func (a *acquisition) newLock(start time.Time) *Lock {
	m, o := a.m, &a.opts
	var token node.Token
	if o.token == "" {
		token = node.NewToken(m.cfg.ownerWith(o.note))
	} else {
		token = node.GivenToken(o.token)
	}
	l := &Lock{
		m:     m,
		entry: node.NewEntry(a.key, token, len(m.quorum.Nodes), o.reusableToken),
		turn:  a.turn,
		carry: o.carry,
		lease: lease{
			ttl:        o.ttl,
			acquiredAt: start.Sub(m.createdAt),
			maxHold:    cmp.Or(o.maxHold, 2*node.MaxTTL),
			autoRenew:  o.autoRenew,
		},
	}
	l.entry.Shared = o.shared
	if o.reusableToken {
		l.chosen = &chosenToken{m: m, lock: l}
	}
	l.lease.until = m.validUntil(l, start, o.ttl)
	l.entry.NoteTTL(o.ttl)
	return l
}

// usesScript reports whether the next attempt needs more than SET NX can do.
func (a *acquisition) usesScript() bool {
	return a.readHolder || a.opts.fence || a.opts.token != "" || a.m.cfg.RestartGuard > 0
}

func (a *acquisition) acquireOp(l *Lock) node.Op {
	switch {
	case a.opts.shared && a.hasTurn:
		return node.AcquireOrRead(l.entry, a.opts.ttl)
	case a.opts.shared:
		return node.Arrive(node.AcquireOrRead(l.entry, a.opts.ttl))
	case a.opts.fence:
		return node.AcquireFenced(l.entry, a.opts.ttl)
	case a.usesScript():
		return node.AcquireOrRead(l.entry, a.opts.ttl)
	}
	return node.Acquire(l.entry, a.opts.ttl)
}

// establish takes a lock from its acquire round to being held.
func (a *acquisition) establish(ctx context.Context, l *Lock, start time.Time) error {
	if err := a.awaitMajority(ctx, l, start); err != nil {
		return err
	}
	if a.opts.fence {
		grants := a.last.Votes()
		l.entry.Fence = highestFence(grants)
		if err := a.m.storeFence(ctx, "lock", l, grants); err != nil {
			return err
		}
	}
	if a.opts.noExpiry {
		if err := a.persist(ctx, l); err != nil {
			return err
		}
	}
	return a.m.hold(l)
}

// awaitMajority returns nil if a majority grants the lock before its validity ends.
func (a *acquisition) awaitMajority(ctx context.Context, l *Lock, start time.Time) error {
	until := vote.Tally.Decided
	// A given token can be released, and an expiry removed, only where the grant is known.
	if a.opts.token != "" || a.opts.noExpiry {
		until = vote.Tally.Complete
	}
	timeout := a.m.cfg.timeouts(a.opts.ttl).AtMost(l.Until().Sub(start))
	if !a.patient {
		timeout.Deciding = 0
	}
	t := a.last.Wait(ctx, timeout, until)
	if !t.Won() && !t.Complete() && isSplitVote(a.last.Votes()) {
		// The votes that are about to arrive show whether there is a holder or a split vote.
		roundTrip := max(time.Since(start), vote.MinRoundTrip)
		a.m.quorum.Sleep(ctx, min(roundTrip, timeout.Straggler), a.last.Reached(vote.Tally.Complete))
		t = a.last.Tally()
	}
	if t.Won() && before(time.Now(), l.Until()) {
		return nil
	}
	return a.explainFailure(ctx, a.last.Votes())
}

func (a *acquisition) explainFailure(ctx context.Context, v vote.Votes) error {
	outcome := ErrNoQuorum
	switch {
	case v.MajorityHas(func(r *node.Result) bool { return errors.Is(r.Unreadable, node.ErrWrongType) }):
		return configErrorf("resource",
			"key %q holds data that is not a lock (WRONGTYPE); choose another name or set KeyPrefix", a.key)
	case v.MajorityHas(func(r *node.Result) bool { return r.SameToken }):
		outcome = ErrAlreadyHeld
	case v.MajorityHas(func(r *node.Result) bool { return r.Holds(node.WriterWaits) }):
		outcome = errWriterWaits
	case v.Tally().Rejected():
		outcome = ErrTaken
	}
	return a.m.quorumError(ctx, "lock", a.opts.resource, outcome, v)
}

// persist removes the expiry of a new lock. The lock is first acquired with a TTL, so that an
// attempt that wins no majority leaves no permanent key.
func (a *acquisition) persist(ctx context.Context, l *Lock) error {
	timeout := a.m.timeoutsFor(l, a.opts.ttl)
	removeExpiry(l)
	r := a.m.quorum.Send(node.Persist(l.entry))
	if !r.Wait(ctx, timeout, vote.Tally.Decided).Won() {
		return a.m.quorumError(ctx, "lock", a.opts.resource, ErrNoQuorum, r.Votes())
	}
	return nil
}

// removeExpiry marks a lock that is not held yet as one without expiry. Its renewals only confirm
// and repair it.
func removeExpiry(l *Lock) {
	l.entry.NoExpiry = true
	l.lease.until = time.Time{}
	l.lease.autoRenew = true
}

// rollBack releases the keys of a failed attempt.
func (a *acquisition) rollBack(ctx context.Context, l *Lock) {
	l.entry.End()
	op := node.Release(l.entry)
	// Waking the waiters would only split the next vote. But an interrupted attempt may have
	// won, and made their attempts fail.
	op.Quiet = !a.m.interrupted(ctx)
	if l.chosen != nil {
		l.chosen.rollBack(ctx, op, a.last.Votes())
		return
	}
	a.m.quorum.Send(op)
}

// interrupted reports whether a call's context is done or the manager is closing.
func (m *Manager) interrupted(ctx context.Context) bool {
	return ctx.Err() != nil || m.ctx.Err() != nil
}

// hold makes l one of the manager's locks and starts its timer.
func (m *Manager) hold(l *Lock) error {
	if l.entry.Token.Given() {
		for _, n := range m.quorum.Nodes {
			n.Inherit(l.entry)
		}
	}
	replaced, err := m.held.add(l)
	if err != nil {
		return err
	}
	for _, other := range replaced { // they cannot have a majority any more
		m.lose(other, ErrLost)
	}
	m.scheduleIn(l, vote.Jitter(max(m.nextRenewal(l), 0))) // spreads the renewals of locks acquired together
	return nil
}

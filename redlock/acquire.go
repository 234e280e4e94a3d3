package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/grace"
	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
	"github.com/redlock-go/redlock/internal/wait"
)

// An acquisition is the progress of one call of Lock, TryLock, Do or Resume. The head of quorum.go lists
// the layers that repeat its attempts.
type acquisition struct {
	m     *Manager
	opts  lockOptions
	start time.Time

	// These describe the next attempt.
	key           string // of the resource, or of one of its permits
	readTTL       bool   // it also reads the holder's TTL
	patient       bool   // it waits for a slow node that would decide it
	passesWriters bool   // it is that of a reader which has waited, and so goes ahead of waiting writers
	turn          *wait.Turn

	lock    *Lock       // the result of the wait
	last    *vote.Round // the acquire round of the last attempt
	epoch   uint32      // of the lock table, when that attempt began
	inDoubt bool        // an attempt has lost a reply, and may have left keys
	inGrace bool        // the call has ended while it waited for the end of a grace period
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
	err = m.wrapError(ctx, op, resource, err)
	if a.inGrace && errors.Is(err, ErrClosed) {
		err = &wrappedError{ErrClosed.Error() + " during the wait: " + grace.Err.Error(), ErrClosed}
	}
	return lock, err
}

// try implements TryLock.
func (a *acquisition) try(ctx context.Context) (*Lock, error) {
	switch {
	case a.reenters(ctx):
		return nil, errReentered
	case a.opts.noBarging && a.m.waiters.Contended(a.opts.queue()):
		return nil, fmt.Errorf("%w: others are waiting for it", ErrTaken)
	case a.opts.permits > 0:
		return a.inTurn(ctx, wait.Request{Attempts: 1})
	}
	return a.contend(ctx)
}

const (
	maxSplitVotes     = 30
	maxSameRivals     = 3 // repetitions after which the rivals are taken for holders on a minority
	maxSplitVoteShift = 4 // caps the backoff after a split vote at 16 round trips
)

// contend makes attempts until one wins, or fails for another reason than a split vote or a grace period.
func (a *acquisition) contend(ctx context.Context) (*Lock, error) {
	a.last = nil
	unreserve, err := a.reserveToken(ctx)
	if err != nil {
		return nil, err
	}
	defer unreserve()
	lock, err := a.resolveSplit(ctx)
	if err == nil || a.last == nil {
		return lock, err
	}
	for since := time.Now(); err != nil && needsGrace(a.last.Votes()); lock, err = a.resolveSplit(ctx) {
		if !a.awaitGrace(ctx, since) {
			a.inGrace = true
			break
		}
	}
	return lock, err
}

// resolveSplit makes attempts until one wins or the vote is not split. Without the retries, concurrent
// callers could each get a minority, and all report that a free resource is taken.
func (a *acquisition) resolveSplit(ctx context.Context) (*Lock, error) {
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
		void := isSplitVote(v) || errors.Is(err, errStaleVote)
		if !void || rivals.repeats == maxSameRivals || attempts == maxSplitVotes {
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

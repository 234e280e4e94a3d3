package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlock-go/redlock/internal/failure"
	"github.com/redlock-go/redlock/redlock"
)

// lockAndExecute returns the error of acquiring or releasing the lock in the way that the flags select.
func (r *runner) lockAndExecute(ctx context.Context, m *redlock.Manager) error {
	switch {
	case r.flags.schedule.given():
		return r.scheduled(ctx, m)
	case r.flags.nonblock:
		return r.within(ctx, m, 0)
	case r.flags.wait.set:
		return r.within(ctx, m, r.flags.wait.value)
	}
	return r.standBy(ctx, m)
}

const (
	contactTimeout = 2 * time.Second // for a standby to reach a quorum for the first time
	contactRetry   = 200 * time.Millisecond
)

// standBy waits without a limit. Once a quorum has replied, the addresses are known to be right, so
// it waits through outages and failovers too.
func (r *runner) standBy(ctx context.Context, m *redlock.Manager) error {
	err := r.firstContact(ctx, m)
	if r.outcome != nil || !failure.IsContended(err) {
		return err
	}
	var failures failure.History
	for reported := false; ; {
		// A long WithWait would also wait through rejected credentials. Without one, Do fails after a second or more.
		opts := r.flags.lockOptions()
		if failures.InFailover() {
			pause(ctx, contactRetry)
			opts = append(opts, redlock.WithWait(0))
		}
		err = m.Do(ctx, r.name, r.execute, opts...)
		switch {
		case r.outcome != nil || ctx.Err() != nil || failures.IsFatal(err):
			return err
		case failure.IsContended(err):
		case !errors.Is(err, redlock.ErrNoQuorum):
			return err
		case !reported:
			logf("%v; still waiting", err)
			reported = true
		}
	}
}

// pause reports whether d has passed before ctx is done.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// firstContact repeats single attempts until a quorum replies or contactTimeout has passed.
func (r *runner) firstContact(ctx context.Context, m *redlock.Manager) error {
	start := time.Now()
	for {
		err := m.Do(ctx, r.name, r.execute, r.flags.lockOptions(redlock.WithWait(0))...)
		down := errors.Is(err, redlock.ErrNoQuorum) && failure.Classify(err) == failure.Transient && !failure.IsContended(err)
		if r.outcome != nil || !down || time.Since(start) >= contactTimeout || !pause(ctx, contactRetry) {
			return err
		}
	}
}

// within waits up to limit. It always completes one attempt, so that a free lock is acquired even
// if connecting takes longer than that.
func (r *runner) within(ctx context.Context, m *redlock.Manager, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	first := r.tryOnce(ctx, m, limit)
	left := time.Until(deadline)
	if r.outcome != nil || left <= 0 {
		return first
	}
	err := m.Do(ctx, r.name, r.execute, r.flags.lockOptions(redlock.WithWait(left))...)
	cutShort := errors.Is(err, redlock.ErrNoQuorum) && !errors.As(err, new(*redlock.QuorumError))
	if r.outcome == nil && cutShort {
		return first
	}
	r.endedInFailover = failure.IsContended(first) && failure.Classify(err) == failure.Suspect
	return err
}

// tryOnce is like Do with a wait of 0, except that a positive limit ends the wait for a grace period.
func (r *runner) tryOnce(ctx context.Context, m *redlock.Manager, limit time.Duration) error {
	lock, err := m.TryLock(ctx, r.name, r.flags.lockOptions(redlock.WithWait(limit), redlock.WithAutoRenew())...)
	if err != nil {
		return err
	}
	if err := lock.Err(); err != nil {
		return fmt.Errorf("the lock has ended before the command started: %w", err)
	}
	return cmp.Or(r.execute(lock.Context(ctx), lock), lock.Unlock(ctx))
}

package main

import (
	"context"
	"errors"
	"time"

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
// it waits through outages too.
func (r *runner) standBy(ctx context.Context, m *redlock.Manager) error {
	err := r.firstContact(ctx, m)
	if r.outcome != nil || !isContended(err) {
		return err
	}
	for reported := false; ; reported = true {
		// WithWait would also wait through rejected credentials. This call fails after a second or more.
		err = m.Do(ctx, r.name, r.execute, r.flags.lockOptions()...)
		if r.outcome != nil || ctx.Err() != nil || !isOutage(err) {
			return err
		}
		if !reported {
			logf("%v; still waiting", err)
		}
	}
}

// firstContact repeats single attempts until a quorum replies or contactTimeout has passed.
func (r *runner) firstContact(ctx context.Context, m *redlock.Manager) error {
	start := time.Now()
	ticker := time.NewTicker(contactRetry)
	defer ticker.Stop()
	for {
		err := m.Do(ctx, r.name, r.execute, r.flags.lockOptions(redlock.WithWait(0))...)
		if r.outcome != nil || isContended(err) || !isOutage(err) || time.Since(start) >= contactTimeout {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return err
		}
	}
}

// within waits up to limit. It always completes one attempt, so that a free lock is acquired even
// if connecting takes longer than that.
func (r *runner) within(ctx context.Context, m *redlock.Manager, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	first := m.Do(ctx, r.name, r.execute, r.flags.lockOptions(redlock.WithWait(0))...)
	left := time.Until(deadline)
	if r.outcome != nil || left <= 0 {
		return first
	}
	err := m.Do(ctx, r.name, r.execute, r.flags.lockOptions(redlock.WithWait(left))...)
	cutShort := errors.Is(err, redlock.ErrNoQuorum) && !errors.As(err, new(*redlock.QuorumError))
	if r.outcome == nil && cutShort {
		return first
	}
	return err
}

// isOutage reports whether a quorum is missing and can return without a change of configuration.
func isOutage(err error) bool { return errors.Is(err, redlock.ErrNoQuorum) && !isMisconfigured(err) }

// isMisconfigured reports whether only a change of configuration can help. It ignores the errors of a minority.
func isMisconfigured(err error) bool {
	votes, voted := errors.AsType[*redlock.QuorumError](err)
	var failures interface{ WrappedErrors() []error }
	if !voted || !errors.As(err, &failures) {
		return errors.As(err, new(*redlock.ConfigError))
	}
	usable := votes.Total
	for _, failure := range failures.WrappedErrors() {
		if errors.As(failure, new(*redlock.ConfigError)) {
			usable--
		}
	}
	return usable <= votes.Total/2
}

// isContended reports whether someone else has the lock. With a node down, that can be ErrNoQuorum
// although a majority has replied.
func isContended(err error) bool {
	votes, ok := errors.AsType[*redlock.QuorumError](err)
	return errors.Is(err, redlock.ErrTaken) || ok && votes.No > 0 && votes.Yes+votes.No > votes.Total/2
}

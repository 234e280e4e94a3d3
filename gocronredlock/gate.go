package gocronredlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

const (
	firstPoll    = 50 * time.Millisecond // enough for an owner with the same clock to start its run
	pollInterval = 500 * time.Millisecond
)

// A gate decides whether a trigger runs on this instance. It does if the instance holds the ownership, and
// no other instance has started that run.
type gate struct {
	ownership *ownership
	mark      *mark
	history   *history
	elector   *Elector // nil for a Locker
}

// admit returns nil if t may run now.
func (g gate) admit(ctx context.Context, t *trigger) error {
	defer g.history.end(t)
	if err := g.await(ctx, t); err != nil {
		if t.unmatched {
			g.watchPhase(ctx, t)
		}
		return err
	}
	owner := g.ownership.owner.Load()
	for {
		err := g.setMark(ctx, owner, t)
		if err == nil || !t.mayRetry(err) {
			return err
		}
		select {
		case <-time.After(t.pollDelay()):
		case <-ctx.Done():
			return ctx.Err()
		}
		if t.stale() || !owner.Valid() {
			return err
		}
	}
}

// setMark records the run of t, unless another instance has started it.
func (g gate) setMark(ctx context.Context, owner *redlock.Lock, t *trigger) error {
	ctx = context.WithoutCancel(ctx) // an interrupted request could leave a mark without a run
	if err := g.mark.set(ctx, owner, t); err != nil {
		return err
	}
	return owner.Err()
}

// dismiss makes the triggers that are waiting elsewhere give up, as those that arrive during a run do on
// the owner. It is for the run of t, if that has outlasted its job. Later triggers are not affected.
func (g gate) dismiss(ctx context.Context, t *trigger) {
	owner := g.ownership.owner.Load()
	covered := owner.TTL()
	if t.window != unknownWindow {
		covered = min(covered, t.window)
	}
	if owner.Valid() && time.Since(t.at) > covered {
		end := &trigger{instance: t.instance, job: t.job, at: time.Now(), window: 0}
		_ = g.mark.set(context.WithoutCancel(ctx), owner, end) // on failure, one of them runs late
	}
}

// await returns nil once this instance holds the ownership. The owner may leave before its own trigger,
// so await gives up only when the run has started elsewhere, or is too far away to be the run of t.
func (g gate) await(ctx context.Context, t *trigger) error {
	queueCtx, leaveQueue := context.WithCancel(ctx)
	var queue sync.WaitGroup
	defer queue.Wait()
	defer leaveQueue()
	startQueue := sync.OnceFunc(func() {
		queue.Go(func() {
			g.ownership.queue(queueCtx)
			leaveQueue()
		})
	})

	for delay := firstPoll; !g.ownership.held(); delay = pollInterval {
		polledAt := time.Now()
		stopping, err := g.poll(ctx, t)
		switch {
		case ctx.Err() != nil && !g.ownership.held():
			return ctx.Err()
		case t.stale():
			return cmp.Or(err, g.errOwned())
		case err != nil && !t.mayRetry(err):
			return err
		case err == nil && g.ownership.held():
			return nil
		case err == nil:
			t.polledAt = polledAt
			if stopping {
				t.since = time.Now()
				t.queued = true
			}
			left := t.patience() - time.Since(t.since)
			if left <= 0 {
				t.unmatched = true
				return g.errOwned()
			}
			delay = min(delay, left)
		}
		if t.queued { // the longest waiter must lead next: an instance that started later has missed t
			startQueue()
		}
		select {
		case <-time.After(min(delay, t.pollDelay())):
		case <-queueCtx.Done():
			if !g.ownership.held() {
				return cmp.Or(ctx.Err(), g.errOwned())
			}
		}
		if t.stale() {
			return cmp.Or(err, g.errOwned())
		}
	}
	return nil
}

// poll is like look, but also acquires the ownership if it is free and t is not in its queue.
func (g gate) poll(ctx context.Context, t *trigger) (stopping bool, err error) {
	stopping, err = g.look(ctx, t)
	if err != nil {
		return false, err
	}
	owner, err := g.ownership.m.Inspect(ctx, g.ownership.resource)
	if err != nil {
		return false, err
	}
	t.ttl = max(t.ttl, owner.Remaining, 4*firstPoll)
	if !owner.Locked && !t.queued {
		if err := g.ownership.tryAcquire(ctx); !errors.Is(err, redlock.ErrTaken) {
			return false, err
		}
	}
	return stopping, nil
}

// look returns an error if the run of t has started elsewhere. Otherwise it reports whether the owner
// is known to start no more runs.
func (g gate) look(ctx context.Context, t *trigger) (stopping bool, err error) {
	state, err := g.mark.check(ctx, t)
	if err != nil {
		return false, err
	}
	if !t.looked {
		t.looked = true
		t.firstSeen = state.Token
	}
	if g.elector == nil {
		return false, nil
	}
	return g.elector.lookAtLeader(ctx)
}

// watchPhase looks for the owner's next run after t was skipped, until the job is triggered again. Only
// a run proves that the job is out of phase. Its absence does not: the previous one may be in progress.
func (g gate) watchPhase(ctx context.Context, t *trigger) {
	time.AfterFunc(max(t.ttl/2, pollInterval), func() {
		if ctx.Err() != nil || g.history.latest() != t {
			return
		}
		state, err := g.ownership.m.Inspect(ctx, g.mark.resource)
		if err != nil {
			return // the next trigger waits
		}
		s, stamped := parseStamp(state.Token)
		if !stamped {
			s.lifetime = t.ttl
		}
		age := s.lifetime - state.Remaining
		switch delay := time.Since(t.at) - age; {
		case !state.Locked || delay < 0:
			g.watchPhase(ctx, t)
		case delay > t.reach():
			g.history.sawDistantRun(t)
		}
	})
}

func (g gate) errOwned() error {
	return fmt.Errorf("gocronredlock: another instance holds %s: %w", g.ownership.resource, redlock.ErrTaken)
}

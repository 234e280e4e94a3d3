package recipes

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/redlock-go/redlock/internal/failure"
	"github.com/redlock-go/redlock/redlock"
)

const (
	// minJobWait lets a caller with the same run set its mark, so that it is not taken for an earlier run.
	minJobWait = time.Second

	minMarkPoll = 10 * time.Millisecond
	maxMarkPoll = time.Second
)

// A trigger is one call for one identity. Only the holder of the run lock sets the mark, immediately
// before it starts the run.
type trigger struct {
	lock    *runLock
	marker  *marker
	markTTL func() (time.Duration, error)
	fn      func(context.Context, *redlock.Lock) error

	ran, ranElsewhere bool // ran means that fn was called
}

// fire makes attempts until the run has started, here or elsewhere, or the wait is over.
func (t *trigger) fire(ctx context.Context, opts []redlock.LockOption) error {
	start := time.Now()
	err := t.checkMark(ctx)
	if err == nil && !t.ranElsewhere {
		err = t.lock.do(ctx, 0, t.markAndRun)
	}
	if !t.mayRetry(ctx, err) {
		return err
	}
	wait, given := redlock.WaitLimit(opts...)
	if !given {
		wait = t.lock.crashWait(ctx)
		start = time.Now()
	}
	deadline := start.Add(wait)
	for left := max(time.Until(deadline), minJobWait); ; left = time.Until(deadline) {
		err = t.await(ctx, left)
		if !t.mayRetry(ctx, err) || time.Until(deadline) <= retryDelay || !pause(ctx, retryDelay) {
			break
		}
	}
	if t.mayRetry(ctx, err) && failure.IsContended(err) && !t.marker.inDoubt {
		return cmp.Or(t.checkMark(ctx), blocked(t.lock.name))
	}
	return err
}

func (t *trigger) mayRetry(ctx context.Context, err error) bool {
	marked := t.ran || t.ranElsewhere || t.marker.stuck
	return !marked && ctx.Err() == nil && (failure.IsContended(err) || failure.IsOutage(err))
}

// await waits for the run lock, but only for as long as the run has not started elsewhere.
func (t *trigger) await(ctx context.Context, wait time.Duration) error {
	if t.marker.inDoubt {
		return t.lock.do(ctx, wait, t.markAndRun)
	}
	waiting, giveUp := context.WithCancel(ctx)
	defer giveUp()
	watching, stopWatching := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for delay := minMarkPoll; !t.ranElsewhere && pause(watching, delay); delay = min(2*delay, maxMarkPoll) {
			_ = t.checkMark(watching) // the wait for the lock reports an outage
		}
		if t.ranElsewhere {
			giveUp()
		}
	}()
	stop := func() {
		stopWatching()
		<-stopped
	}
	defer stop()
	return t.lock.do(waiting, wait, func(ctx context.Context, lock *redlock.Lock) error {
		stop()
		if t.ranElsewhere {
			return nil
		}
		return t.markAndRun(ctx, lock)
	})
}

func (t *trigger) checkMark(ctx context.Context) (err error) {
	t.ranElsewhere, err = t.marker.m.IsLocked(ctx, t.marker.resource)
	return err
}

// markAndRun runs the job under the run lock, unless it has a mark.
func (t *trigger) markAndRun(ctx context.Context, lock *redlock.Lock) error {
	ttl, err := t.markTTL()
	if err != nil {
		return err
	}
	mark, err := t.marker.acquire(ctx, ttl)
	if bad, rejected := ttlError(err); rejected {
		return invalid("Retention", "%v is not a usable TTL (%s: %s)", ttl.Round(time.Second), bad.Field, bad.Msg)
	}
	switch {
	case errors.Is(err, redlock.ErrTaken):
		t.ranElsewhere = true
		return nil
	case err != nil:
		return err
	case ctx.Err() != nil:
		return t.marker.withdraw(ctx, mark, ctx.Err())
	}
	if err := t.marker.detach(mark); err != nil {
		return err
	}
	if !lock.Valid() {
		return t.marker.withdraw(ctx, mark, ctx.Err()) // Do reports why the lock has canceled ctx
	}
	t.ran = true
	defer t.marker.settle(ctx)
	return t.marker.run(ctx, mark, func() error { return t.fn(ctx, lock) })
}

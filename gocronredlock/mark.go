package gocronredlock

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// A stamp is the token of a mark. It describes the run that set the mark.
type stamp struct {
	instance string
	lifetime time.Duration // from the run's trigger to the expiry of the mark
	window   time.Duration // triggers within this time of the run's belong to that run, or unknownWindow
}

const stampFormat = "gocron %s %d %d"

// token returns a different token on each call.
func (s stamp) token() string {
	return fmt.Sprintf(stampFormat+" %s", s.instance, s.lifetime, s.window, rand.Text())
}

// parseStamp reports false if token is no stamp. Inspect returns an empty token if the nodes disagree.
func parseStamp(token string) (s stamp, ok bool) {
	_, err := fmt.Sscanf(token, stampFormat, &s.instance, &s.lifetime, &s.window)
	return s, err == nil
}

// A mark is a lock that records the latest run. It is left to expire, so it survives a shutdown and
// keeps a successor whose clock is behind from repeating that run. Only the owner sets it.
//
// It always lasts for the TTL of the owner's lock, because Config.Margin can rule out a shorter one. The stamp
// limits its effect. A job's period may therefore be longer than Config.RestartGuard.
type mark struct {
	m        *redlock.Manager
	resource string

	turn  chan struct{} // a semaphore that guards the fields below during I/O
	owner *redlock.Lock // the lock under which this instance last set the mark
	setAt time.Time
	until time.Time              // the end of that mark's window
	runs  map[*history]time.Time // the end of the window of each job's last run
}

func newMark(m *redlock.Manager, name string) *mark {
	return &mark{m: m, resource: "gocron:started:" + name, turn: make(chan struct{}, 1), runs: map[*history]time.Time{}}
}

// check returns the mark's state, and an error that matches ErrTaken if the mark covers t.
func (k *mark) check(ctx context.Context, t *trigger) (redlock.State, error) {
	state, err := k.m.Inspect(ctx, k.resource)
	if err == nil && state.Locked && t.coveredBy(state) {
		err = fmt.Errorf("gocronredlock: another instance has just started a run (%s): %w", k.resource, redlock.ErrTaken)
	}
	return state, err
}

// set replaces the mark with one for t, unless another instance's mark covers t.
func (k *mark) set(ctx context.Context, owner *redlock.Lock, t *trigger) error {
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	ttl := owner.TTL()
	age := time.Since(k.setAt)
	exists := age < ttl+ttl/10 // allows for nodes that expire it late
	if k.owner != owner {      // another instance may have set it since
		state, err := k.check(ctx, t)
		if err != nil {
			return err
		}
		exists = state.Locked
	}
	until := k.addRun(t, ttl)
	sufficient := age < ttl/10 && until.Sub(k.until) < time.Until(until)/10
	if t.shared && k.owner == owner && sufficient { // jobs that are due together share one mark
		return nil
	}
	k.owner = nil
	if exists {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		// After the ownership has ended, the mark may be the successor's.
		if err := k.m.ForceUnlock(owner.Context(ctx), k.resource); err != nil {
			return err
		}
	}
	start := time.Now()
	s := stamp{instance: t.instance, lifetime: start.Sub(t.at) + ttl, window: until.Sub(t.at)}
	if t.window == unknownWindow && !t.shared { // the successor may have measured it
		s.window = unknownWindow
	}
	lock, err := k.m.TryLock(ctx, k.resource, redlock.WithTTL(ttl), redlock.WithToken(s.token()))
	if err != nil {
		return err
	}
	k.owner = owner
	k.until = until
	k.setAt = start
	return lock.Detach()
}

// addRun records the run of t, and returns the end of the mark's window. That includes the windows of
// the job's namesakes, because a frequent job must not narrow the mark of a rare one.
func (k *mark) addRun(t *trigger, ttl time.Duration) time.Time {
	now := time.Now()
	maps.DeleteFunc(k.runs, func(_ *history, until time.Time) bool { return until.Before(now) })
	until := now.Add(ttl)
	if t.window != unknownWindow && t.at.Add(t.window).Before(until) {
		until = t.at.Add(t.window)
	}
	k.runs[t.job] = until
	return slices.MaxFunc(slices.Collect(maps.Values(k.runs)), time.Time.Compare)
}

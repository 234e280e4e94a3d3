package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/redlock-go/redlock/internal/work"
)

// Close must not release a lock while a function runs under it. This file has both sides of that.

func init() {
	work.Begin = func(lock any) { lock.(*Lock).beginWork() }
	work.End = func(lock any) { lock.(*Lock).endWork() }
}

// beginWork makes Close keep the keys of l until endWork. Close may have ended l already, so the caller must check
// that l is valid afterwards.
func (l *Lock) beginWork() { l.lease.tryBegin(working) }

func (l *Lock) endWork() { l.lease.finish(working) }

var errStillWorking = errors.New("redlock: not released, because its function has not returned")

// An ending has the locks that Close has ended.
type ending struct {
	ready chan *Lock // those to release; closed when all others are in kept

	mu   sync.Mutex
	kept []*Lock // guarded by mu
}

// endAll ends the valid locks. Each is ready for its release at once, or when its function has returned.
func (m *Manager) endAll(ctx context.Context, locks []*Lock) *ending {
	e := &ending{ready: make(chan *Lock, len(locks))}
	var waits sync.WaitGroup
	waiting := false
	for _, l := range locks {
		endedHere := l.Valid() && m.end(l, ErrReleased, m.tasks.Go)
		switch {
		case endedHere && !l.lease.inProgress(working):
			e.ready <- l
		case endedHere, m.marginLeft(l) > 0:
			waiting = true
			waits.Go(func() { m.releaseAfterWork(ctx, l, e) })
		}
	}
	early, stop := context.WithCancel(ctx)
	if waiting { // the pending releases must not wait for a function
		m.tasks.Go(func() { m.drainNodes(early) })
	}
	m.tasks.Go(func() {
		waits.Wait()
		stop()
		close(e.ready)
	})
	return e
}

// releaseAfterWork has an ended lock released when its function has returned, or else keeps it.
func (m *Manager) releaseAfterWork(ctx context.Context, l *Lock, e *ending) {
	reported := errors.Is(l.Err(), ErrExpired) // as lost, when it reached WithMaxHold
	returned := m.awaitWork(ctx, l)
	switch {
	case returned && reported:
		m.cleanUpLoss(l, ErrExpired)
	case returned:
		e.ready <- l
	default:
		m.forget(l)
		if !reported {
			m.queueHook(m.hooks.Released, l, errStillWorking)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.kept = append(e.kept, l)
	}
}

// awaitWork reports whether the function of an ended lock returns before ctx is done and the keys expire.
func (m *Manager) awaitWork(ctx context.Context, l *Lock) bool {
	if !l.record.NoExpiry {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, l.Until().Add(m.cfg.Margin))
		defer cancel()
	}
	// Taking the activity over shows that it has finished. No function starts under an ended lock, so Close keeps it.
	for busy := l.lease.tryBegin(working); busy != nil; busy = l.lease.tryBegin(working) {
		select {
		case <-busy:
		case <-ctx.Done():
			return !l.lease.inProgress(working)
		}
	}
	return true
}

const maxNamedLocks = 10 // in the error of Close

// err returns the error for the locks whose keys stay, or nil. Call it when ready is closed.
func (e *ending) err(cause error) error {
	var expiring, permanent []string
	for _, l := range e.kept {
		if l.record.NoExpiry {
			permanent = append(permanent, l.Resource())
		} else {
			expiring = append(expiring, l.Resource())
		}
	}
	describe := func(resources []string, fate string) error {
		if len(resources) == 0 {
			return nil
		}
		slices.Sort(resources)
		names := fmt.Sprintf("%q", resources[:min(len(resources), maxNamedLocks)])
		if more := len(resources) - maxNamedLocks; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		return fmt.Errorf("redlock: close: %w; functions are still running under %s, whose keys %s", cause, names, fate)
	}
	return errors.Join(describe(expiring, "are left to expire"), describe(permanent, "stay until ForceUnlock"))
}

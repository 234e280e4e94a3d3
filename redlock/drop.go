package redlock

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlock-go/redlock/internal/node"
)

// A manager that is dropped without Close is closed by its finalizer. That needs the manager to become
// unreachable, so only its work may refer to it: a call, a task, a reply that is due, or the timer of
// a held lock. The goroutines that keep the nodes connected have a weak pointer; see newNodes.

const finalizerInterval = 250 * time.Millisecond

// A finalizer closes the nodes of a manager that has been garbage collected, once their releases are done.
//
// It polls a flag, because a cleanup function runs outside any synctest bubble, where it would crash
// the program if it touched the channels or timers of a manager from inside one.
type finalizer struct {
	nodes     []*node.Node
	scheduler scheduler
	collected atomic.Bool
	started   sync.Once

	mu      sync.Mutex // guards the fields below
	timer   *time.Timer
	cleanup runtime.Cleanup
	stopped bool
}

// watch starts the finalizer at the first use of m. Until then, m has nothing to close.
func (r *finalizer) watch(m *Manager) {
	r.started.Do(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !r.stopped {
			r.cleanup = runtime.AddCleanup(m, func(r *finalizer) { r.collected.Store(true) }, r)
			r.timer = time.AfterFunc(finalizerInterval, r.check)
		}
	})
}

func (r *finalizer) check() {
	if r.collected.Load() && !slices.ContainsFunc(r.nodes, (*node.Node).Busy) {
		r.scheduler.stop()
		closeNodes(r.nodes)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopped {
		r.timer.Reset(finalizerInterval)
	}
}

// stop is for a manager that is being closed.
func (r *finalizer) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	if r.timer != nil {
		r.timer.Stop()
		r.cleanup.Stop()
	}
}

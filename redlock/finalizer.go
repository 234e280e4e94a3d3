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
func (f *finalizer) watch(m *Manager) {
	f.started.Do(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if !f.stopped {
			f.cleanup = runtime.AddCleanup(m, func(f *finalizer) { f.collected.Store(true) }, f)
			f.timer = time.AfterFunc(finalizerInterval, f.check)
		}
	})
}

func (f *finalizer) check() {
	if f.collected.Load() && !slices.ContainsFunc(f.nodes, (*node.Node).Busy) {
		f.scheduler.stop()
		closeNodes(f.nodes)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.stopped {
		f.timer.Reset(finalizerInterval)
	}
}

// stop is for a manager that is being closed.
func (f *finalizer) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stopped = true
	if f.timer != nil {
		f.timer.Stop()
		f.cleanup.Stop()
	}
}

package redlock

import "sync/atomic"

// gate counts the work in progress, so that Close can wait for it. The open manager
// counts as one; once the count has come to zero it stays there.
type gate struct {
	inside atomic.Int64
	empty  chan struct{} // closed at zero
}

// enter counts work in, and reports whether Close still waits for it. It always succeeds
// for work that is counted already, which can thus clean up while the manager closes.
func (g *gate) enter() bool {
	for n := g.inside.Load(); n > 0; n = g.inside.Load() {
		if g.inside.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// leave counts work out.
func (g *gate) leave() {
	if g.inside.Add(-1) == 0 {
		close(g.empty)
	}
}

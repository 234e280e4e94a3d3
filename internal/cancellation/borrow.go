package cancellation

import "context"

// Borrow returns a copy of a caller's context. The call that it serves must defer cancel, and must not
// pass cancel to another goroutine.
//
// Canceling a context calls methods of its parent, after Done has been closed. If a timer or another goroutine
// cancels it, the call may have returned by then, and a web framework may have reused the parent for its next
// request. Contexts that can end in this way must therefore derive from the copy.
//
// One use of the parent remains, as for any derived context: package context watches a parent that has its own
// Done channel on a goroutine, which can start late.
func Borrow(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	return context.WithCancel(parent)
}

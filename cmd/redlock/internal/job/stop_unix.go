//go:build unix

package job

import (
	"os"
	"slices"
	"syscall"
)

// A process outside the command's group may get a stop signal from its parent, and many programs take
// a second one as an order to abort their shutdown. The signal is therefore deferred until the process
// is an orphan, or until the grace period ends. It still gets two if its parent passes the signal on and
// exits without waiting for it. GNU timeout itself sends the signal twice.

// A deferredStop is a signal that a process has yet to get.
type deferredStop struct {
	process
	sig syscall.Signal
}

// deferStop notes sig for the processes outside the command's group.
func (t *tree) deferStop(sig syscall.Signal) {
	if !t.adopts {
		return
	}
	members, _ := descendants(os.Getpid())
	for _, p := range members {
		if p.group != t.group && !p.nested {
			t.addDeferred(p, sig)
		}
	}
}

// addDeferred never replaces SIGTERM, which the end of the grace period does not repeat.
func (t *tree) addDeferred(p process, sig syscall.Signal) {
	switch i := t.indexDeferred(p); {
	case i < 0:
		t.deferred = append(t.deferred, deferredStop{p, sig})
	case t.deferred[i].sig != syscall.SIGTERM:
		t.deferred[i].sig = sig
	}
}

func (t *tree) indexDeferred(p process) int {
	return slices.IndexFunc(t.deferred, func(d deferredStop) bool { return d.pid == p.pid && d.started == p.started })
}

// stopOrphans delivers the deferred signals of the processes that this one has adopted.
func (t *tree) stopOrphans() {
	isOrphan := func(p process) bool { return p.parent == os.Getpid() }
	var found bool
	t.deferred = slices.DeleteFunc(t.deferred, func(d deferredStop) bool {
		now, exists := d.current()
		found = found || exists && isOrphan(now)
		return !exists
	})
	if found {
		t.deliverDeferred(isOrphan)
	}
}

// deliverDeferred sends the deferred signals of the processes that are due. Children that have started
// since a signal was deferred inherit it.
func (t *tree) deliverDeferred(due func(process) bool) {
	members, _ := descendants(os.Getpid())
	signals := make(map[int]syscall.Signal) // by process ID
	covered := make(map[int]bool)           // groups whose leader passes the signal to all members
	var remaining []deferredStop
	for _, p := range members {
		sig := signals[p.parent]
		if i := t.indexDeferred(p); i >= 0 {
			sig = t.deferred[i].sig
		}
		signals[p.pid] = sig
		switch {
		case sig == 0, p.nested, covered[p.group]:
		case due(p):
			p.signal(sig)
			p.signal(syscall.SIGCONT)
			covered[p.pid] = p.name == "timeout" // its command can die and leave orphans that have had the signal
		default:
			remaining = append(remaining, deferredStop{p, sig})
		}
	}
	t.deferred = remaining
}

// describeDeferred names the processes whose signal is deferred, or returns "".
func (t *tree) describeDeferred() string {
	var waiting []process
	for _, d := range t.deferred {
		waiting = append(waiting, d.process)
	}
	return describe(waiting)
}

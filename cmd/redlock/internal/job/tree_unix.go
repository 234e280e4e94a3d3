//go:build unix

package job

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// A tree is the processes of a job, as seen from their ancestor. One goroutine both signals and
// reaps them, so the ID of a child cannot be reused in between.
type tree struct {
	group   int  // the ID of the command, and of the process group that it leads
	adopts  bool // the job is all descendants of this process, rather than the group
	witness int  // the ID of a child that is not part of the job, or 0

	commandReaped bool
	groupEnded    bool // its ID may belong to others now

	deferred []deferredStop
}

// signal sends sig once to each process in scope.
func (t *tree) signal(sig syscall.Signal, s scope) {
	switch s {
	case askJob:
		t.deferStop(sig)
		t.signal(sig, insideGroup)
	case askOutside:
		t.deferStop(sig)
	case deferredOnly:
		t.deliverDeferred(func(process) bool { return true })
	case wholeJob:
		t.deferred = nil
		t.broadcast(sig, s)
	case insideGroup:
		t.broadcast(sig, s)
	}
}

// broadcast sends sig now, to the whole job or inside the group.
func (t *tree) broadcast(sig syscall.Signal, s scope) {
	var members []process
	var listed bool
	if t.adopts {
		members, listed = descendants(os.Getpid()) // first, because the signal changes the tree
	}
	// A signal to the group cannot miss a process that is being forked, but only the command pins its ID.
	asGroup := !t.groupEnded && (!t.commandReaped || !listed)
	if asGroup {
		_ = syscall.Kill(-t.group, sig)
	}
	for _, p := range members {
		selected := s != insideGroup
		if p.group == t.group {
			selected = !asGroup
		}
		// A nested redlock forwards the signal to its own job.
		if selected && (!p.nested || sig == syscall.SIGKILL) {
			p.signal(sig)
		}
	}
	if sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGHUP {
		t.broadcast(syscall.SIGCONT, s) // a stopped process cannot handle the signal
	}
}

// kill sends SIGKILL to the job. It can miss a process that is forked meanwhile, so callers repeat it.
func (t *tree) kill() {
	if t.adopts {
		killChildren(t.group)
	}
	t.signal(syscall.SIGKILL, wholeJob)
}

// destroy kills the job and waits up to killTimeout for its end.
func (t *tree) destroy() {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for start := time.Now(); time.Since(start) < killTimeout; <-ticker.C {
		t.kill()
		if _, ended := t.reap(); ended {
			return
		}
	}
}

// reap collects the state changes of all children. It returns those of the command, and whether the
// job has ended.
func (t *tree) reap() (states []syscall.WaitStatus, ended bool) {
	changed := func(pid int, state syscall.WaitStatus) {
		if pid == t.group && !t.commandReaped {
			states = append(states, state)
			t.commandReaped = hasEnded(state)
		} else if pid == t.witness && hasEnded(state) {
			t.witness = 0
		}
	}
	childless := reapChildren(changed)
	if t.commandReaped && t.witness != 0 && len(childIDs()) <= 1 { // only the witness remains
		_ = syscall.Kill(t.witness, syscall.SIGKILL)
		_, _ = syscall.Wait4(t.witness, nil, 0, nil)
		t.witness = 0
		childless = reapChildren(changed)
	}
	if t.commandReaped && !t.groupEnded {
		t.groupEnded = errors.Is(syscall.Kill(-t.group, 0), syscall.ESRCH)
	}
	if t.adopts {
		return states, childless
	}
	return states, t.groupEnded
}

// hasEnded reports whether a child has ended rather than stopped. On macOS and the BSDs, state.Stopped is
// false after SIGSTOP.
func hasEnded(state syscall.WaitStatus) bool { return state.Exited() || state.Signaled() }

// reapChildren calls f for each child that has ended or stopped, and reports whether none is left.
func reapChildren(f func(pid int, state syscall.WaitStatus)) (childless bool) {
	for {
		var state syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &state, syscall.WNOHANG|syscall.WUNTRACED, nil)
		if pid <= 0 {
			return errors.Is(err, syscall.ECHILD)
		}
		f(pid, state)
	}
}

// A process is an entry of the system's process table.
type process struct {
	pid, parent, group int
	session            int
	name               string
	started            uint64 // tells it from a later process with the same ID
	zombie             bool   // or about to be one
	nested             bool   // it is a helper of another redlock, or belongs to its job
}

// describe names the running ones among processes for a message, or returns "".
func describe(processes []process) string {
	const maxNames = 5
	var names []string
	for _, p := range processes {
		if !p.zombie && p.name != witnessName {
			names = append(names, fmt.Sprintf("%q (pid %d)", p.name, p.pid))
		}
	}
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

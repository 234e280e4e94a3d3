package link

import (
	"slices"
	"sync"
)

// A Mutex guards a transport's queue together with what its handler records about the queued
// commands, so that both see the same order. Blocking, I/O and calls into upper layers are
// forbidden while it is held; use AfterUnlock for those.
type Mutex struct {
	mu       sync.Mutex
	deferred *[]Task // nil if there are none
}

// A Task is work that must not run under a [Mutex].
type Task interface{ Run() }

// Lock locks m.
func (m *Mutex) Lock() { m.mu.Lock() }

// taskLists saves an allocation for each read of replies.
var taskLists = sync.Pool{New: func() any { return new([]Task) }}

// AfterUnlock makes the next UnlockAndRun run t. The caller must hold m.
func (m *Mutex) AfterUnlock(t Task) {
	if m.deferred == nil {
		m.deferred = taskLists.Get().(*[]Task)
	}
	*m.deferred = append(*m.deferred, t)
}

// UnlockAndRun unlocks m and then runs the deferred tasks in order. They write to a socket, and deliver results.
func (m *Mutex) UnlockAndRun() {
	tasks := m.deferred
	m.deferred = nil
	m.mu.Unlock()
	if tasks == nil {
		return
	}
	for _, t := range *tasks {
		t.Run()
	}
	*tasks = slices.Delete(*tasks, 0, len(*tasks))
	taskLists.Put(tasks)
}

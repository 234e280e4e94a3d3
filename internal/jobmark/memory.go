package jobmark

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// maxJobs bounds a [Memory], because a program may have a job for each message.
const maxJobs = 1024

// A Job is a series of runs.
type Job struct {
	Name string
	Kind Kind
}

// A Kind ranks the jobs when a [Memory] is full. A job displaces those of its own and of lower kinds, but no periodic
// one.
type Kind int

// The kinds of job.
const (
	Message  Kind = iota // it has no period, and its name contains its key, so it has no other run
	Sporadic             // any other job without a period
	Periodic
)

// A Mark is the record of one run.
type Mark struct {
	Resource, Token string
	Until           time.Time // when it expires
}

func (m Mark) supersedes(known Mark) bool {
	return m.Token != known.Token && (m.Resource == known.Resource || m.Until.After(known.Until))
}

// A Memory has the latest mark of each job, so that a manager can write it to a new server. The zero value is empty.
// It is safe for concurrent use.
type Memory struct {
	mu    sync.Mutex
	marks map[Job]Mark // guarded by mu

	restorations atomic.Int32 // in progress
}

// RestoreTime is how long the write of a mark to a new server is retried. It lasts for a grace period, because the
// voided acquire of a rival can occupy a key for a moment.
const RestoreTime = 3 * time.Second

// BeginRestoration records that the marks are being written to a new server, until end is called.
func (m *Memory) BeginRestoration() (end func()) {
	m.restorations.Add(1)
	return func() { m.restorations.Add(-1) }
}

// IsRestoring reports whether the mark of job is that of resource, and may be on its way to a new server.
func (m *Memory) IsRestoring(job Job, resource string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.marks[job]
	unexpired := time.Now().Before(known.Until) // all periods of a Once have the same resource
	return m.restorations.Load() > 0 && known.Resource == resource && unexpired
}

// Remember replaces the mark of job, unless mark is no news, such as that of a backfill. If there are too many jobs,
// an expired mark makes room, or else one of the lowest [Kind].
func (m *Memory) Remember(job Job, mark Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !mark.supersedes(m.marks[job]) {
		return
	}
	if m.marks == nil {
		m.marks = make(map[Job]Mark)
	}
	delete(m.marks, job)
	if now := time.Now(); len(m.marks) == maxJobs {
		maps.DeleteFunc(m.marks, func(_ Job, known Mark) bool { return now.After(known.Until) })
	}
	m.makeRoomLocked(Message)
	if job.Kind != Message {
		m.makeRoomLocked(Sporadic)
	}
	if len(m.marks) < maxJobs {
		m.marks[job] = mark
	}
}

// makeRoomLocked forgets one job of the given kind if the memory is full.
func (m *Memory) makeRoomLocked(kind Kind) {
	for job := range m.marks {
		if len(m.marks) < maxJobs {
			return
		}
		if job.Kind == kind {
			delete(m.marks, job)
		}
	}
}

// IsNews reports whether mark is neither the known one of job, nor that of an earlier run.
func (m *Memory) IsNews(job Job, mark Mark) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return mark.supersedes(m.marks[job])
}

// Forget forgets the mark of resource, if there is one.
func (m *Memory) Forget(resource string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.marks, func(_ Job, mark Mark) bool { return mark.Resource == resource })
}

// ForgetAll forgets the given marks, but not a later one of the same resource.
func (m *Memory) ForgetAll(marks map[Mark]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.marks, func(_ Job, mark Mark) bool { return marks[mark] })
}

// Each calls f for each mark. Forget waits meanwhile, so a write that f sends precedes the removal of its mark.
func (m *Memory) Each(f func(Mark)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mark := range m.marks {
		f(mark)
	}
}

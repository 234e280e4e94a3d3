package tasks

import "sync"

const maxQueuedEvents = 1000

// Events runs functions in order on a goroutine of its own, so that they cannot delay their
// caller: hooks, log calls and the records of a job. The goroutine exists only while there are events.
type Events struct {
	running *sync.WaitGroup

	mu     sync.Mutex
	events []func() // guarded by mu; the first one is running
}

// NewEvents returns an empty queue, whose goroutine is part of running.
func NewEvents(running *sync.WaitGroup) *Events { return &Events{running: running} }

// Add queues an event. It does not block.
func (q *Events) Add(event func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(event)
}

// AddUnlessFull is like Add, but drops the event if too many are queued.
func (q *Events) AddUnlessFull(event func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.events) < maxQueuedEvents {
		q.addLocked(event)
	}
}

func (q *Events) addLocked(event func()) {
	q.events = append(q.events, event)
	if len(q.events) == 1 {
		q.running.Go(q.run)
	}
}

func (q *Events) run() {
	q.mu.Lock()
	for len(q.events) > 0 {
		event := q.events[0]
		q.mu.Unlock()
		event()
		q.mu.Lock()
		q.events[0] = nil
		q.events = q.events[1:]
	}
	q.mu.Unlock()
}

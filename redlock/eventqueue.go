package redlock

import "sync"

const maxQueuedEvents = 1000

// An eventQueue runs hooks and log calls in order on a goroutine of its own, so that the user's
// code cannot delay a lock or a node. The goroutine exists only while there are events.
type eventQueue struct {
	tasks *sync.WaitGroup

	mu     sync.Mutex
	events []func() // guarded by mu; the first one is running
}

func (q *eventQueue) add(event func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(event)
}

func (q *eventQueue) addUnlessFull(event func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.events) < maxQueuedEvents {
		q.addLocked(event)
	}
}

func (q *eventQueue) addLocked(event func()) {
	q.events = append(q.events, event)
	if len(q.events) == 1 {
		q.tasks.Go(q.run)
	}
}

func (q *eventQueue) run() {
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

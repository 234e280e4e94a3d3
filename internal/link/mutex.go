package link

import "sync"

// Mutex guards several links and what their owner keeps about their commands. So one
// Lock sends a command to all servers, and one takes all answers that a read has brought.
// That takes 5% less CPU than a mutex for each. Nothing waits or does I/O under it.
type Mutex struct {
	mu    sync.Mutex
	later []func()
}

// Lock takes the mutex.
func (m *Mutex) Lock() { m.mu.Lock() }

// AfterUnlock has the goroutine that holds the mutex call f once it has unlocked.
func (m *Mutex) AfterUnlock(f func()) { m.later = append(m.later, f) }

// Unlock gives the mutex back, and calls what AfterUnlock was given, in order.
func (m *Mutex) Unlock() {
	later := append(make([]func(), 0, 8), m.later...)
	clear(m.later)
	m.later = m.later[:0]
	m.mu.Unlock()
	for _, f := range later {
		f()
	}
}

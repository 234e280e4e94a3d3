package redlock

import (
	"container/heap"
	"slices"
	"sync"
	"time"
)

const (
	// timerSlack groups the locks that are due at nearly the same time, so that their renewals share a write.
	timerSlack = 10 * time.Millisecond

	// hastenPace separates renewals that are brought forward, which limits them to 10,000 a second.
	hastenPace = 100 * time.Microsecond
)

// A scheduler is one timer for all locks of a manager, which takes less memory than one for each.
type scheduler struct {
	epoch time.Time   // times are stored as offsets from it
	onDue func(*Lock) // must not block

	mu       sync.Mutex // guards the fields below; only a lease's mutex may be taken while it is held
	locks    lockHeap
	renewed  int // how many of them have automatic renewal
	timer    *time.Timer
	firesAt  time.Duration // 0 if the timer is not set
	lastSlot time.Duration // of a renewal that was brought forward
}

func newScheduler(onDue func(*Lock)) *scheduler { return &scheduler{epoch: time.Now(), onDue: onDue} }

func (s *scheduler) offset(t time.Time) time.Duration { return t.Sub(s.epoch) }

// set makes l due after d, replacing its previous time. A long d is shortened by up to timerSlack.
func (s *scheduler) set(l *Lock, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Since(s.epoch)
	dueAt := now + d
	if d > 50*timerSlack {
		dueAt = dueAt.Truncate(timerSlack)
	}
	s.setLocked(l, now, dueAt)
}

func (s *scheduler) setLocked(l *Lock, now, dueAt time.Duration) {
	l.lease.dueAt = dueAt
	if s.locks.contains(l) {
		heap.Fix(&s.locks, int(l.lease.heapIndex))
	} else {
		heap.Push(&s.locks, l)
		s.countLocked(l, 1)
	}
	if s.firesAt != 0 && s.firesAt <= dueAt {
		return
	}
	s.firesAt = dueAt
	if s.timer == nil {
		s.timer = time.AfterFunc(dueAt-now, s.run)
	} else {
		s.timer.Reset(dueAt - now)
	}
}

// hasten brings a lock's next renewal forward to d from now, or as close as hastenPace allows.
func (s *scheduler) hasten(l *Lock, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Since(s.epoch)
	slot := max(s.lastSlot, now) + hastenPace
	awaitsRenewal := l.lease.autoRenew && s.locks.contains(l) && l.lease.renewalInFlight() == nil
	if awaitsRenewal && slot+d < l.lease.dueAt {
		s.lastSlot = slot
		s.setLocked(l, now, slot+d)
	}
}

// hastenAll brings all renewals forward, so that they repair a node that has returned.
func (s *scheduler) hastenAll() {
	s.mu.Lock()
	locks := slices.Clone(s.locks)
	s.mu.Unlock()
	for _, l := range slices.Backward(locks) { // those that are due last gain the most
		l.lease.resetSpreadDelay()
		s.hasten(l, 0)
	}
}

func (s *scheduler) remove(l *Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.locks.contains(l) {
		heap.Remove(&s.locks, int(l.lease.heapIndex))
		s.countLocked(l, -1)
	}
}

func (s *scheduler) countLocked(l *Lock, change int) {
	if l.lease.autoRenew {
		s.renewed += change
	}
}

// hasRenewals reports whether a renewal is scheduled.
func (s *scheduler) hasRenewals() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renewed > 0
}

// stop stops the timer, which would keep a closed manager in memory.
func (s *scheduler) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
	}
}

func (s *scheduler) run() {
	for l := s.popDue(); l != nil; l = s.popDue() {
		s.onDue(l)
	}
}

// popDue removes and returns a lock that is due. If there is none, it sets the timer and returns nil.
func (s *scheduler) popDue() *Lock {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.locks) == 0 {
		s.firesAt = 0
		return nil
	}
	next := s.locks[0].lease.dueAt
	if wait := next - time.Since(s.epoch); wait > 0 {
		s.firesAt = next
		s.timer.Reset(wait)
		return nil
	}
	s.countLocked(s.locks[0], -1)
	return heap.Pop(&s.locks).(*Lock)
}

// lockHeap implements [heap.Interface], ordered by due time.
type lockHeap []*Lock

func (h lockHeap) contains(l *Lock) bool {
	return int(l.lease.heapIndex) < len(h) && h[l.lease.heapIndex] == l
}
func (h lockHeap) Len() int           { return len(h) }
func (h lockHeap) Less(i, j int) bool { return h[i].lease.dueAt < h[j].lease.dueAt }

func (h lockHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].lease.heapIndex, h[j].lease.heapIndex = h[j].lease.heapIndex, h[i].lease.heapIndex
}

func (h *lockHeap) Push(l any) {
	l.(*Lock).lease.heapIndex = int32(len(*h)) //nolint:gosec // 2^31 locks would take 800 GB
	*h = append(*h, l.(*Lock))
}

func (h *lockHeap) Pop() any {
	last := len(*h) - 1
	l := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return l
}

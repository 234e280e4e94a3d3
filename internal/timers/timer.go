// Package timers provides one timer for many items, which takes less memory than one for each. It does not
// know what the items are.
package timers

import (
	"container/heap"
	"slices"
	"sync"
	"time"
)

const (
	// slack groups the items that are due at nearly the same time, so that their requests share a write.
	slack = 10 * time.Millisecond

	// hastenPace separates the items that are brought forward, which limits them to 10,000 a second.
	hastenPace = 100 * time.Microsecond

	// maxSleep limits how late an item is after the machine has been suspended, which stops the runtime's timers.
	maxSleep = time.Second
)

// A Slot is an item's place in a [Timer], whose mutex guards it. The item stores it, and starts with the zero value.
type Slot struct {
	dueAt time.Duration
	index int // in the heap
}

// A Timer calls a function for each of its items when that is due. It is safe for concurrent use.
//
// Time during which the machine was suspended counts. The timer notices it when it next wakes, which it does every
// second while it has items. An item that is set between the suspension and that moment can be due early.
type Timer[T comparable] struct {
	onDue func(T)

	mu           sync.Mutex // guards the fields below
	clock        clock
	heap         itemHeap[T]
	timer        *time.Timer
	firesAt      time.Duration // 0 if the timer is not set
	lastHastened time.Duration // the time given to the last item that was brought forward
}

// New returns a timer without items. It removes an item that is due, and then calls onDue, which must not block.
func New[T comparable](slotOf func(T) *Slot, onDue func(T)) *Timer[T] {
	return &Timer[T]{onDue: onDue, clock: newClock(), heap: itemHeap[T]{slotOf: slotOf}}
}

// Set makes item due after d, replacing its previous time. A long d is shortened by up to 10ms.
func (t *Timer[T]) Set(item T, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.now()
	dueAt := now + d
	if d > 50*slack {
		dueAt = dueAt.Truncate(slack)
	}
	t.setLocked(item, now, dueAt)
}

func (t *Timer[T]) setLocked(item T, now, dueAt time.Duration) {
	slot := t.heap.slotOf(item)
	slot.dueAt = dueAt
	if t.heap.contains(item) {
		heap.Fix(&t.heap, slot.index)
	} else {
		heap.Push(&t.heap, item)
	}
	if t.firesAt == 0 || dueAt < t.firesAt {
		t.sleepLocked(now, dueAt)
	}
}

// sleepLocked sets the runtime's timer for dueAt, or for maxSleep if that ends sooner.
func (t *Timer[T]) sleepLocked(now, dueAt time.Duration) {
	d := min(dueAt-now, maxSleep)
	t.firesAt = now + d
	if t.timer == nil {
		t.timer = time.AfterFunc(d, t.run)
	} else {
		t.timer.Reset(d)
	}
}

// Hasten brings item forward to d from now, or as close to that as the limit on their rate allows. It does
// nothing unless item is set for a later time and allowed returns true. allowed is called with the timer's mutex
// held, so that item cannot become due in between.
func (t *Timer[T]) Hasten(item T, d time.Duration, allowed func(T) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.now()
	paced := max(t.lastHastened, now) + hastenPace
	setForLater := t.heap.contains(item) && paced+d < t.heap.slotOf(item).dueAt
	if setForLater && allowed(item) {
		t.lastHastened = paced
		t.setLocked(item, now, paced+d)
	}
}

// Remove removes item if it is set.
func (t *Timer[T]) Remove(item T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.heap.contains(item) {
		heap.Remove(&t.heap, t.heap.slotOf(item).index)
	}
}

// Items returns the items that are set. Those that are due first tend to come first.
func (t *Timer[T]) Items() []T {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.heap.items)
}

// HasItems reports whether any item is set.
func (t *Timer[T]) HasItems() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.heap.Len() > 0
}

// Stop stops the runtime's timer, which would keep t in memory. t must not be used afterwards.
func (t *Timer[T]) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
}

func (t *Timer[T]) run() {
	t.mu.Lock()
	t.clock.catchUp()
	t.mu.Unlock()
	for item, due := t.popDue(); due; item, due = t.popDue() {
		t.onDue(item)
	}
}

// popDue removes and returns an item that is due. If there is none, it sets the timer for the next.
func (t *Timer[T]) popDue() (item T, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.heap.Len() == 0 {
		t.firesAt = 0
		return item, false
	}
	next := t.heap.slot(0).dueAt
	if now := t.clock.now(); now < next {
		t.sleepLocked(now, next)
		return item, false
	}
	return heap.Pop(&t.heap).(T), true
}

package timers

import "slices"

// itemHeap implements [container/heap.Interface], ordered by due time.
type itemHeap[T comparable] struct {
	items  []T
	slotOf func(T) *Slot
}

func (h *itemHeap[T]) slot(i int) *Slot { return h.slotOf(h.items[i]) }

func (h *itemHeap[T]) contains(item T) bool {
	i := h.slotOf(item).index
	return i < len(h.items) && h.items[i] == item
}

func (h *itemHeap[T]) Len() int { return len(h.items) }

func (h *itemHeap[T]) Less(i, j int) bool { return h.slot(i).dueAt < h.slot(j).dueAt }

func (h *itemHeap[T]) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	h.slot(i).index = i
	h.slot(j).index = j
}

func (h *itemHeap[T]) Push(item any) {
	h.slotOf(item.(T)).index = len(h.items)
	h.items = append(h.items, item.(T))
}

func (h *itemHeap[T]) Pop() any {
	last := len(h.items) - 1
	item := h.items[last]
	h.items = slices.Delete(h.items, last, last+1)
	return item
}

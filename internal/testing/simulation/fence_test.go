package simulation_test

import (
	"context"
	"fmt"
	"slices"
)

// checkFenceLocked checks that a new lock's fencing token exceeds all earlier ones.
func (s *simulation) checkFenceLocked(h *simHold) {
	if !h.fenced {
		return
	}
	if h.resumes == nil && h.Fence() <= s.fences[h.key] {
		s.failLocked(simFencing, "%s got %d after %d", h.name(), h.Fence(), s.fences[h.key])
	}
	s.fences[h.key] = h.Fence()
}

// fenceWitnesses returns the nodes that store h's fencing token.
func (s *simulation) fenceWitnesses(h *simHold) []*simNode {
	value := fmt.Sprintf("%s\x1f%d", h.Token(), h.Fence())
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool { return n.Get(h.key) != value })
}

// checkReportedFence checks the fencing token that observer read for h. It must
// be exact if the observer reaches a majority of witnesses. With fewer, a late
// grant's token cannot be told from the agreed one, and only a lower one is wrong.
func (s *simulation) checkReportedFence(op string, observer *simProcess, h *simHold, got uint64, witnesses []*simNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	reached := 0
	for _, n := range witnesses {
		if observer.reaches(n) {
			reached++
		}
	}
	wrong := got < h.Fence() || got > h.Fence() && reached >= s.quorum()
	// A late grant can restore an earlier holder's token after Resume has had to choose a higher one.
	for earlier := h.resumes; earlier != nil; earlier = earlier.resumes {
		wrong = wrong && got != earlier.Fence()
	}
	if h.fenced && wrong {
		s.failLocked(simFencing, "%s of %s reports %d, want %d: %s", op, h.name(), got, h.Fence(), s.describe(h.key))
	}
}

func (s *simulation) checkInspect(ctx context.Context, observer *simProcess, h *simHold) {
	witnesses := s.fenceWitnesses(h)
	state, err := observer.Inspect(ctx, h.resource)
	if err == nil && h.Valid() && state.Token == h.Token() {
		s.checkReportedFence("Inspect", observer, h, state.Fence, witnesses)
	}
}

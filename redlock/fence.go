package redlock

import (
	"context"
	"maps"
	"slices"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// Each node issues fencing tokens from its own counter. A lock takes the highest one that it was
// granted, and stores it on a majority. Any two majorities share a node, so the next holder gets a
// higher token.

// highestFence returns the fencing token for a new lock.
func highestFence(grants vote.Votes) (fence uint64) {
	for _, r := range grants {
		if r.Vote == node.Yes {
			fence = max(fence, r.Fence)
		}
	}
	return fence
}

// storedFence returns the fencing token of an existing lock. A majority stored it, whereas a node
// that granted late may have another. If missing nodes leave several candidates, the highest is safe.
func storedFence(holders vote.Votes) uint64 {
	count := make(map[uint64]int)
	missing := 0
	for _, r := range holders {
		if r.Vote == node.Yes {
			count[r.Fence]++
		} else {
			missing++
		}
	}
	for _, candidate := range slices.Backward(slices.Sorted(maps.Keys(count))) {
		if count[candidate]+missing >= vote.Majority(len(holders)) {
			return candidate
		}
	}
	return highestFence(holders)
}

// storeFence makes sure that a majority has the fencing token of l. Usually the nodes have all
// issued the same one, and nothing is sent.
func (m *Manager) storeFence(ctx context.Context, op string, l *Lock, grants vote.Votes) error {
	if grants.MajorityHas(func(r *node.Result) bool { return r.Vote == node.Yes && r.Fence == l.Fence() }) {
		return nil
	}
	r := m.quorum.NewRound()
	for i, grant := range grants {
		switch {
		case grant.Vote == node.Yes && grant.Fence != l.Fence():
			r.SendTo(i, new(node.SetFence(l.record, grant.Fence)))
		case grant.Vote == node.Pending:
			r.Receive(i, node.Failure(grant.Err))
		default:
			r.Receive(i, grant)
		}
	}
	t := r.Wait(ctx, m.timeoutsFor(l, l.lease.ttl), vote.Tally.Decided)
	if left, _ := l.lease.remaining(); !t.Won() || left == 0 {
		return m.quorumError(ctx, op, l.Resource(), ErrNoQuorum, r.Votes())
	}
	return nil
}

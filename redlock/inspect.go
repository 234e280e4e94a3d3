package redlock

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// Inspect reports who holds resource, by majority and for each node, and who is waiting for it. It waits
// briefly for a slow minority; see [Config.NodeTimeout]. If the missing replies could change
// [State.Locked], it returns the partial state together with [ErrNoQuorum].
func (m *Manager) Inspect(ctx context.Context, resource string) (state State, err error) {
	state.Locked, err = m.query(ctx, "inspect", resource, func(key string) vote.Votes {
		keys := m.read(ctx, key)
		state = m.newState(resource, keys)
		if keys.Tally().MajorityReplied() {
			state.Waiters, state.Waiting = m.listOwners(ctx, node.Waiters(key))
		}
		if state.Shared {
			state.Readers, state.Reading = m.listOwners(ctx, node.Readers(key))
		}
		return keys
	})
	return state, err
}

// read returns each node's view of key.
func (m *Manager) read(ctx context.Context, key string) vote.Votes {
	return m.quorum.RunOnAll(ctx, node.Read(key, ""), m.cfg.timeouts(m.cfg.TTL))
}

// listOwners returns the owners of the first waiters or readers that op lists, and the number of all.
// It returns none if no majority of the nodes replies.
func (m *Manager) listOwners(ctx context.Context, op node.Op) (owners []string, total int) {
	r := m.quorum.Send(op)
	if !r.Wait(ctx, m.adviceTimeouts(), vote.Tally.Decided).Won() {
		return nil, 0
	}
	lists := slices.DeleteFunc(r.Votes(), func(r *node.Result) bool { return r.Vote != node.Yes })
	slices.SortFunc(lists, func(a, b *node.Result) int { return cmp.Compare(a.Advice.Waiting, b.Advice.Waiting) })
	typical := lists[len(lists)/2].Advice
	return typical.Owners, typical.Waiting
}

func (m *Manager) newState(resource string, keys vote.Votes) State {
	state := State{Resource: resource, Nodes: make([]NodeState, len(keys))}
	for i, key := range keys {
		n := &state.Nodes[i]
		n.Node = m.quorum.Nodes[i].Name()
		n.Err = cmp.Or(m.explain(i, key.Err), key.Unreadable)
		if !key.Exists || n.Err != nil {
			continue
		}
		n.Shared = isReadersMarker(key)
		if !n.Shared {
			n.Token = key.Token
			n.Owner, _ = node.Owner(key.Token)
		}
		n.Remaining = key.TTL
		if holders := holdersOf(keys, key.Token); holders.Tally().Won() {
			state.Shared = n.Shared
			state.Token = n.Token
			state.Owner = n.Owner
			state.Remaining = majorityTTL(holders)
			state.Fence = storedFence(holders)
		}
	}
	return state
}

// holdersOf turns the results of a read into votes on whether the key holds token.
func holdersOf(keys vote.Votes, token string) vote.Votes {
	holders := slices.Clone(keys)
	for i, key := range keys {
		switch {
		case key.Err != nil:
			holders[i] = node.Failure(key.Err)
		case !key.Holds(token):
			holders[i] = &node.Result{Vote: node.No}
		}
	}
	return holders
}

// majorityTTL returns how long a majority keeps the key, or a negative value if it does not expire.
// A majority of holders must have voted yes.
func majorityTTL(holders vote.Votes) time.Duration {
	var expiring, persistent []time.Duration
	for _, r := range holders {
		switch {
		case r.Vote != node.Yes:
		case r.TTL < 0:
			persistent = append(persistent, r.TTL)
		default:
			expiring = append(expiring, r.TTL)
		}
	}
	slices.Sort(expiring)
	ascending := append(expiring, persistent...)
	return ascending[len(ascending)-vote.Majority(len(holders))]
}

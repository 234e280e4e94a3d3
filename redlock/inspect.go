package redlock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// Inspect reports who holds resource, by majority and for each node, and who is waiting for it. It waits
// briefly for a slow minority; see [Config.NodeTimeout]. If the missing replies could change
// [State.Locked], it returns the partial state together with [ErrNoQuorum].
func (m *Manager) Inspect(ctx context.Context, resource string) (state State, err error) {
	state.Locked, err = m.query(ctx, "inspect", resource, func(key string) vote.Votes {
		var waiters *vote.Round
		keys := m.quorum.RunWith(ctx, m.quorum.NewCalls, node.Read(key, ""), m.cfg.timeouts(m.cfg.TTL), vote.Tally.Complete,
			func() { waiters = m.quorum.Send(node.Waiters(key)) }).Votes()
		state = m.newState(m.cfg.resource(key), keys)
		if keys.Tally().MajorityReplied() {
			state.Waiters, state.Waiting = m.listOwners(ctx, waiters)
		}
		if state.Shared {
			state.Readers, state.Reading = m.listOwners(ctx, m.quorum.Send(node.Readers(key)))
		}
		return keys
	})
	return state, err
}

// read returns each node's view of key.
func (m *Manager) read(ctx context.Context, key string) vote.Votes {
	return m.quorum.RunOnAll(ctx, node.Read(key, ""), m.cfg.timeouts(m.cfg.TTL))
}

// listOwners returns the owners of the first waiters or readers that a round lists, and the number of all.
// It returns none if no majority of the nodes replies.
func (m *Manager) listOwners(ctx context.Context, r *vote.Round) (owners []string, total int) {
	if !r.Wait(ctx, m.advisoryTimeouts(), vote.Tally.Decided).Won() {
		return nil, 0
	}
	lists := slices.DeleteFunc(r.Votes(), func(r *node.Result) bool { return r.Vote != node.Yes })
	slices.SortFunc(lists, func(a, b *node.Result) int { return cmp.Compare(a.Count, b.Count) })
	typical := lists[len(lists)/2]
	return typical.Owners, typical.Count
}

func (m *Manager) newState(resource string, keys vote.Votes) State {
	state := State{Resource: resource, Nodes: make([]NodeState, len(keys))}
	for i, key := range keys {
		n := &state.Nodes[i]
		n.Node = m.quorum.Nodes[i].Name()
		n.Err = cmp.Or(m.explain(i, key.Err), key.Unreadable)
		n.Foreign = key.Foreign()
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

// State is the result of [Manager.Inspect]. Its fields hold complete tokens, but printing it or
// encoding it as JSON shortens them. They stay complete in YAML, and if package fmt prints
// the State as an unexported field of another struct.
type State struct {
	Resource string
	Locked   bool // the key exists on a majority of the nodes, whatever its value

	// These describe the holder. They are zero if no token has a majority.
	Token     string
	Owner     string        // the holder's Config.Owner; empty unless this library generated the token
	Remaining time.Duration // how long a majority keeps the lock; negative if it does not expire
	Fence     uint64        // the fencing token, or 0

	// Shared means that readers hold the resource; see [WithShared]. Remaining is then that of the last, and
	// there is no Token or Owner. Reading counts them, and Readers has their Config.Owner; of very many, only some.
	// Both are zero if the ACL lacks the permissions for readers.
	Shared  bool     `json:",omitempty"`
	Reading int      `json:",omitempty"`
	Readers []string `json:",omitempty"`

	Nodes []NodeState // in the order of Config.Nodes

	// Waiting counts the entries in the queue on the nodes. A manager has one for all its writers, one
	// for each reader, and with [WithPermits] up to one for each permit.
	// Waiters has their Config.Owner in the order in
	// which they will be served; of very many, only the first. Both are zero if the nodes refuse the queue.
	// A caller that has just acquired the lock can still be listed for about 25ms.
	Waiting int      `json:",omitempty"`
	Waiters []string `json:",omitempty"`
}

// NodeState is one node's view of a resource. Token is empty if the node has no lock, or only readers.
type NodeState struct {
	Node      string
	Token     string
	Owner     string
	Remaining time.Duration // negative if the key does not expire
	Err       error         // why the node did not reply, or why the key could not be read
	Shared    bool          `json:",omitempty"` // readers hold the key

	// Foreign means that this library has not generated the key's value. It may be a token from [WithToken], the lock
	// of another library, or the application's data. It is also set if Err says that the value cannot be read.
	Foreign bool `json:",omitempty"`
}

// These types have no methods, so that printing them does not recurse.
type (
	plainState     State
	plainNodeState NodeState
)

func (s State) shortened() plainState {
	s.Token = shorten(s.Token)
	return plainState(s)
}

func (s NodeState) shortened() plainNodeState {
	s.Token = shorten(s.Token)
	return plainNodeState(s)
}

// Format implements [fmt.Formatter]. It shortens the tokens and quotes unprintable strings.
func (s State) Format(f fmt.State, verb rune) {
	plain := s.shortened()
	if !escapesStrings(f, verb) {
		plain.Resource = quoteUnprintable(plain.Resource)
		plain.Token = quoteUnprintable(plain.Token)
		plain.Owner = quoteUnprintable(plain.Owner)
		plain.Waiters = quoteAllUnprintable(plain.Waiters)
		plain.Readers = quoteAllUnprintable(plain.Readers)
	}
	formatAs(f, verb, plain)
}

// Format implements [fmt.Formatter]. It shortens the token and quotes unprintable strings.
func (s NodeState) Format(f fmt.State, verb rune) {
	plain := s.shortened()
	if !escapesStrings(f, verb) {
		plain.Node = quoteUnprintable(plain.Node)
		plain.Token = quoteUnprintable(plain.Token)
		plain.Owner = quoteUnprintable(plain.Owner)
		if message := fmt.Sprint(s.Err); !isPrintable(message) {
			plain.Err = errors.New(strconv.Quote(message))
		}
	}
	formatAs(f, verb, plain)
}

// escapesStrings reports whether package fmt escapes strings itself for verb.
func escapesStrings(f fmt.State, verb rune) bool {
	goSyntax := verb == 'v' && f.Flag('#')
	return goSyntax || strings.ContainsRune("qxX", verb)
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsGraphic(r) })
}

// quoteUnprintable quotes s if it could control a terminal or forge a log line.
func quoteUnprintable(s string) string {
	if isPrintable(s) {
		return s
	}
	return strconv.Quote(s)
}

func quoteAllUnprintable(all []string) []string {
	quoted := slices.Clone(all)
	for i, s := range all {
		quoted[i] = quoteUnprintable(s)
	}
	return quoted
}

// MarshalJSON implements [json.Marshaler]. It shortens the tokens.
func (s State) MarshalJSON() ([]byte, error) { return json.Marshal(s.shortened()) }

// MarshalJSON implements [json.Marshaler]. It shortens the token, and writes Err as a string.
func (s NodeState) MarshalJSON() ([]byte, error) {
	var message string
	if s.Err != nil {
		message = s.Err.Error()
	}
	return json.Marshal(struct {
		plainNodeState
		Err string `json:",omitempty"`
	}{s.shortened(), message})
}

// formatAs prints a substitute for a value, with the caller's verb and flags.
func formatAs(f fmt.State, verb rune, substitute any) {
	fmt.Fprintf(f, fmt.FormatString(f, verb), substitute)
}

// shorten returns enough of a token to recognize it, but too little to use it.
func shorten(token string) string {
	if token == "" {
		return ""
	}
	return token[:min(8, len(token)/4)] + "..."
}

package simulation_test

import (
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
)

// simToken is a caller-chosen token that processes use in turn.
type simToken struct {
	text     string
	inUse    bool
	owner    *simProcess // the latest user
	reserved time.Time   // until then no other process may use it
}

// borrowToken returns the shared token of key, or nil if p may not use it now.
func (s *simulation) borrowToken(p *simProcess, key string) *simToken {
	s.mu.Lock()
	defer s.mu.Unlock()
	token := s.tokens[key]
	if token == nil {
		token = &simToken{text: "shared-" + key}
		s.tokens[key] = token
	}
	if token.inUse || token.owner != p && !s.transferable(token) || s.mayOvertakeRelease(p, token.text) {
		return nil
	}
	token.inUse = true
	token.owner = p
	return token
}

// transferable reports whether token may move to another process. It excludes
// the window that WithToken documents: a release, or the reply that causes it,
// is on the wire until the next user has acquired the key.
func (s *simulation) transferable(token *simToken) bool {
	inFlight := slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.InFlight(token.text) })
	return !inFlight && time.Now().After(token.reserved)
}

var simReleaseHash = redis.NewScript(scripts.Release).Hash()

// mayOvertakeRelease reports whether a new use of token by p could execute before
// an earlier release. That is the documented window for a single manager: the
// release is on a connection that has broken, or may yet, and p cannot kill it.
func (s *simulation) mayOvertakeRelease(p *simProcess, token string) bool {
	return slices.ContainsFunc(s.nodes, func(n *simNode) bool {
		releasing := n.InFlight(simReleaseHash) || n.InFlight(scripts.Release)
		return p.lacksBarrier(n) && releasing && n.InFlight(token)
	})
}

// returnToken ends a use of token, which may be nil. Other processes must wait
// for reserve before they use it.
func (s *simulation) returnToken(token *simToken, reserve time.Duration) {
	if token == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	token.inUse = false
	if until := time.Now().Add(reserve); until.After(token.reserved) {
		token.reserved = until
	}
}

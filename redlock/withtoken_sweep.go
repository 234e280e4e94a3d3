package redlock

import (
	"slices"
	"sync"
	"time"
	"weak"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

const (
	minSweepInterval = 2500 * time.Millisecond // longer than an attempt waits for its votes by default
	maxSweepChecks   = 64                      // at a time
)

// A sweeper removes the abandoned keys of chosen tokens, which would each cost their resource a node until they
// expire, or forever. It removes only those that provably have no holder: they are too old to belong to an
// attempt in progress, and no majority has their token.
type sweeper struct {
	m        *Manager
	interval time.Duration

	mu        sync.Mutex // guards the fields below
	leftovers []*leftover
	running   bool
}

// A leftover is an ended lock whose keys may remain.
type leftover struct {
	*chosenToken
	onMajority bool       // so that only someone else can remove the keys
	previous   vote.Votes // what the last check read
	previousAt time.Time
}

func newSweeper(m *Manager) *sweeper {
	return &sweeper{m: m, interval: minSweepInterval + m.cfg.NodeTimeout}
}

// add has the keys of an ended lock checked for as long as one may remain.
func (s *sweeper) add(c *chosenToken) {
	if left := (&leftover{chosenToken: c}); !left.gone() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.leftovers = append(s.leftovers, left)
		s.startLocked(s.interval)
	}
}

// startLocked makes sure that a task is sweeping. A new one begins after delay.
func (s *sweeper) startLocked(delay time.Duration) {
	if s.running {
		return
	}
	s.running = true
	s.m.tasks.Go(func() {
		for s.m.quorum.Sleep(s.m.ctx, delay, nil) && s.sweep() {
			delay = s.interval
		}
	})
}

// sweep checks all leftovers, and reports whether the task goes on.
func (s *sweeper) sweep() (more bool) {
	s.mu.Lock()
	due := s.leftovers
	s.leftovers = nil
	s.mu.Unlock()
	due = slices.DeleteFunc(due, (*leftover).gone)
	var checks errgroup.Group
	checks.SetLimit(maxSweepChecks)
	for _, left := range due {
		checks.Go(func() error {
			left.check(s.interval)
			return nil
		})
	}
	_ = checks.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.leftovers = append(s.leftovers, due...)
	s.running = slices.ContainsFunc(s.leftovers, func(left *leftover) bool { return !left.onMajority })
	if !s.running && len(s.leftovers) > 0 { // they may never expire, and must not keep a dropped manager alive
		self := weak.Make(s)
		time.AfterFunc(s.interval, func() { self.Value().resume() })
	}
	return s.running
}

// resume sweeps again, unless s is nil or the manager is closed.
func (s *sweeper) resume() {
	if s == nil || s.m.begin() != nil {
		return
	}
	defer s.m.calls.Leave()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startLocked(0)
}

// mayRemainOn reports whether n may have the key, and can ever be told to release it.
func (left *leftover) mayRemainOn(n *node.Node) bool {
	return n.MayHold(left.lock.record) && !n.ClientClosed()
}

func (left *leftover) gone() bool {
	return left.lock.record.Expired(time.Now()) || !left.m.quorum.Any(left.mayRemainOn)
}

// check releases the keys that have no holder.
func (left *leftover) check(interval time.Duration) {
	m, l := left.m, left.lock
	left.onMajority = false
	if !m.quorum.Any(func(n *node.Node) bool { return left.mayRemainOn(n) && n.Connected() }) {
		return
	}
	start := time.Now()
	keys := m.read(m.ctx, l.record.Key)
	var old []*node.Node
	for i, key := range keys {
		if key.Holds(l.Token()) && left.isOld(i, key, interval) {
			old = append(old, m.quorum.Nodes[i])
		}
	}
	// A key is released only where the check has found it. Waiting for any other node would give the
	// token's next user time to adopt the keys.
	found := func(t vote.Tally) bool { return t.Complete() || t.Decided() && t.Yes >= len(old) }
	t := m.quorum.Run(m.ctx, m.quorum.NewCalls, node.Check(l.record), m.cfg.timeouts(m.cfg.TTL), found).Tally()
	if t.Rejected() {
		for _, n := range old {
			n.Post(left.timely(node.Release(l.record)))
		}
	}
	left.onMajority = t.Won()
	left.previous = keys
	left.previousAt = start
}

// isOld reports whether the key on node i has lost its expiry, which happens only after a win, or
// has not been written since the last check.
func (left *leftover) isOld(i int, key *node.Result, interval time.Duration) bool {
	if key.TTL < 0 {
		return true
	}
	if left.previous == nil || !left.previous[i].Holds(key.Token) {
		return false
	}
	aged := left.previous[i].TTL - key.TTL
	tolerance := interval / 20
	return aged >= interval-tolerance && aged <= time.Since(left.previousAt)+tolerance
}

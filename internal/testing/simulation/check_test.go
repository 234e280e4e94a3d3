package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// simProperty names a guarantee in failure messages.
type simProperty string

const (
	simExclusion  simProperty = "exclusion"  // only readers are valid together, and no lock is revived
	simQuorum     simProperty = "quorum"     // a valid lock has its key on a majority, unless data was lost
	simRetention  simProperty = "retention"  // no key of a valid lock is deleted
	simLiveness   simProperty = "liveness"   // a renewed lock survives while its holder reaches a usable majority
	simFencing    simProperty = "fencing"    // fencing tokens increase, and Inspect and Resume report the holder's
	simQuarantine simProperty = "quarantine" // a restarted node does not count before the writer's guard has passed
	simAdmission  simProperty = "admission"  // it counts afterwards, also for short-lived processes
	simTTLCap     simProperty = "ttl-cap"    // no lock outlasts the shortest guard in use for its prefix
	simClose      simProperty = "close"      // a Close that returns nil leaves no key
	simCleanup    simProperty = "cleanup"    // once faults end, keys go away and resources can be acquired
)

const (
	simCheckInterval = 50 * time.Millisecond

	// The liveness check allows this long to replace a broken connection, and
	// this long to repair a node and renew the lock.
	simReconnectTime = 5 * time.Second
	simRepairTime    = 2 * time.Second
)

// simHold is a lock that a process acquired or resumed.
type simHold struct {
	*redlock.Lock
	simRequest
	since    time.Time
	blocked  []time.Time // by node: when it last had another token under the key
	kept     []time.Time // by node: until when the key must stay
	ended    bool
	unlocked time.Time // when Unlock succeeded
}

func (h *simHold) name() string {
	return fmt.Sprintf("%s %s (%.12s)", h.process.name, h.key, h.Token())
}

// failLocked reports the first violation of each property.
func (s *simulation) failLocked(property simProperty, format string, args ...any) {
	if s.violated[property] {
		return
	}
	s.violated[property] = true
	s.logf("VIOLATION of %s", property)
	s.t.Errorf("[%s] seed %d at %v: %s", property, s.seed, time.Since(s.start), fmt.Sprintf(format, args...))
}

// describe lists what each node stores under key.
func (s *simulation) describe(key string) string {
	var values []string
	for _, n := range s.nodes {
		values = append(values, fmt.Sprintf("%q %dms", n.Get(key), n.PTTL(key).Milliseconds()))
	}
	return strings.Join(values, ", ")
}

// acquired records and checks a new lock.
func (s *simulation) acquired(r simRequest, lock *redlock.Lock) *simHold {
	h := &simHold{Lock: lock, simRequest: r, since: time.Now()}
	h.blocked = make([]time.Time, len(s.nodes))
	h.kept = make([]time.Time, len(s.nodes))
	s.logf("%s is held: ttl %v, renewed %t, fence %d", h.name(), r.ttl, r.renewed, h.Fence())
	if r.resumes == nil {
		s.checkQuarantine(r.process, "acquire", r.start)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds = append(s.holds, h)
	s.checkHoldsLocked()
	s.checkFenceLocked(h)
	return h
}

// monitor checks the invariants periodically until stop is called.
func (s *simulation) monitor() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			faketime.Advance(simCheckInterval)
			s.locked(s.checkHoldsLocked)
			s.locked(s.checkClearedLocked)
			s.locked(s.checkReleasedLocked)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func (s *simulation) checkHoldsLocked() {
	holders := make(map[string]*simHold)
	for _, h := range s.holds {
		if !h.Valid() {
			if !h.ended {
				s.checkLivenessLocked(h)
			}
			h.ended = true
			continue
		}
		if h.ended {
			s.failLocked(simExclusion, "%s is valid again", h.name())
		}
		if other := holders[h.key]; other != nil && other.Valid() && (!h.reads || !other.reads) {
			s.failLocked(simExclusion, "%s and %s are both valid", other.name(), h.name())
		}
		holders[h.key] = h
		if limit := h.process.service.maxTTL; s.guarded && h.Remaining() > limit {
			s.failLocked(simTTLCap, "%s is valid for %v, want at most %v", h.name(), h.Remaining(), limit)
		}
		s.checkKeysLocked(h)
	}
}

// checkKeysLocked finds a lock that a rival could acquire, now or before its validity ends,
// even if none tries.
func (s *simulation) checkKeysLocked(h *simHold) {
	needed := h.Remaining() // first, because a renewal prolongs the keys before the validity
	if h.ttl == 0 {
		needed = 0
	}
	copies := 0
	for i, n := range s.nodes {
		s.checkRetentionLocked(h, n)
		switch left, present := n.remaining(h); {
		case present && (left < 0 || float64(left) >= float64(needed)*n.clockRate):
			copies++
		case !present && n.Exists(h.key) && (!h.reads || n.Get(h.key) != rig.ReadersMarker):
			h.blocked[i] = time.Now()
		}
	}
	if copies < s.quorum() && !s.dataLostLocked(h) && h.Valid() {
		s.failLocked(simQuorum, "%s is valid for %v, but only %d nodes keep it so long: %s",
			h.name(), needed, copies, s.describe(h.key))
	}
}

// checkRetentionLocked checks that h's key stays on n until it expires.
func (s *simulation) checkRetentionLocked(h *simHold, n *simNode) {
	// A release from an earlier use of a chosen token may still be on its way.
	settled := h.token == "" || !n.InFlight(h.token)
	left, present := n.remaining(h)
	early := time.Now().Before(h.kept[n.index])
	switch {
	case present && settled:
		h.kept[n.index] = time.Now().Add(min(left-left/100, h.Remaining()))
	case !present && early && !s.dataLostLocked(h) && h.Valid():
		s.failLocked(simRetention, "the key of %s was deleted on node %d: %s", h.name(), n.index, s.describe(h.key))
	}
}

func (s *simulation) dataLostLocked(h *simHold) bool {
	return slices.ContainsFunc(s.nodes, func(n *simNode) bool { return !n.wiped.Before(h.start) })
}

// checkLivenessLocked checks why h has just ended. Without data loss no lock is
// lost, and a renewed one expires only if its holder did not reach a majority of
// nodes that had its key or none.
func (s *simulation) checkLivenessLocked(h *simHold) {
	s.logf("%s has ended: %v", h.name(), h.Err())
	p := h.process
	if s.dataLostLocked(h) || p.host.Crashed() {
		return
	}
	if errors.Is(h.Err(), redlock.ErrLost) {
		s.failLocked(simLiveness, "%s was lost without data loss: %s", h.name(), s.describe(h.key))
	}
	hadTime := min(h.ttl, time.Since(h.since)) >= 2*simRepairTime
	renewable := h.renewed && hadTime && h.ttl <= p.service.safeTTL
	if !renewable || !errors.Is(h.Err(), redlock.ErrExpired) {
		return
	}
	var usable []int
	for i, n := range s.nodes {
		if p.reaches(n) && time.Since(h.blocked[i]) > simRepairTime {
			usable = append(usable, i)
		}
	}
	if len(usable) >= s.quorum() {
		s.failLocked(simLiveness, "%s expired although nodes %v were usable: %s", h.name(), usable, s.describe(h.key))
	}
}

func (s *simulation) checkClearedLocked() {
	for _, n := range s.nodes {
		for _, key := range n.Keys() {
			if s.cleared[key] {
				s.failLocked(simClose, "Close returned nil but left %s: %s", key, s.describe(key))
			}
		}
	}
}

// checkRecovery runs after the workload and all faults have ended, and closes
// the remaining processes.
func (s *simulation) checkRecovery() {
	faketime.Advance(2 * simMaxTTL)  // delayed commands may still create keys
	for _, r := range s.unanswered { // as WithToken documents
		if lock, err := r.process.Resume(s.t.Context(), r.resource, r.token); err == nil {
			_ = lock.Unlock(s.t.Context())
		}
	}
	s.locked(s.checkEmptyLocked)
	for _, p := range s.processes {
		lock, err := p.Lock(rig.WithTimeout(s.t, simMaxTTL), "r0")
		if err == nil {
			err = lock.Unlock(s.t.Context())
		}
		err = errors.Join(err, p.Close(rig.WithTimeout(s.t, time.Minute)))
		if err != nil {
			s.locked(func() { s.failLocked(simCleanup, "%s has not recovered: %v", p.name, err) })
		}
	}
}

func (s *simulation) checkEmptyLocked() {
	for _, n := range s.nodes {
		for _, key := range n.Keys() {
			if !strings.HasPrefix(key, "redlock:{") || strings.Contains(key, "}:readers:") {
				s.failLocked(simCleanup, "%s outlasts every TTL: %s", key, s.describe(key))
			}
		}
	}
}

// checkReleasedLocked checks that pending releases reach a node once it is
// healthy. Keys may be left to expire if the token was chosen by the caller, or
// if the lock was resumed: a delayed write of the previous holder can create a
// key that the new holder does not know of.
func (s *simulation) checkReleasedLocked() {
	for _, h := range s.holds {
		p := h.process
		age := time.Since(h.unlocked)
		due := age > simReconnectTime && age < simMaxTTL
		if !due || h.token != "" || h.resumes != nil || p.host.Crashed() {
			continue
		}
		settle := simReconnectTime + simRepairTime + p.guard
		for i, n := range s.nodes {
			if _, present := n.remaining(h); present && n.healthyFor(settle) && p.paths[i].healthyFor(settle) {
				s.failLocked(simCleanup, "%s was unlocked but is still on node %d", h.name(), i)
			}
		}
	}
}

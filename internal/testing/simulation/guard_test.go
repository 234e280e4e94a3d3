package simulation_test

import (
	"slices"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
)

// operateGuarded plays the operator of nodes that have a restart guard. Any
// number of them may lose their data.
func (s *simulation) operateGuarded(rng simRand) {
	for faketime.Sleep(rng.upTo(8 * time.Second)); s.running(); faketime.Sleep(rng.upTo(16 * time.Second)) {
		service := simPick(rng, s.services...)
		switch rng.IntN(6) {
		case 0:
			s.rollingRestart(rng)
		case 1:
			s.raiseGuard(rng, service)
		case 2, 3:
			s.admitDuringOutage(rng, service)
		default:
			s.restartNodes(rng, 1+rng.IntN(len(s.nodes)))
		}
	}
}

// restartNodes restarts count nodes in quick succession, mostly without their data.
func (s *simulation) restartNodes(rng simRand, count int) {
	for _, i := range rng.Perm(len(s.nodes))[:count] {
		s.stopNode(s.nodes[i])
		if rng.chance(0.7) {
			s.wipeNode(s.nodes[i])
		}
		faketime.Sleep(rng.upTo(time.Second))
		s.startNode(s.nodes[i])
	}
}

// awaitForgottenLocks establishes the precondition of Admit: every lock that a
// node has forgotten has expired.
func (s *simulation) awaitForgottenLocks() {
	for _, n := range s.nodes {
		faketime.Sleep(time.Until(n.wiped.Add(simMaxTTL)))
	}
}

// admit calls Admit from a new process, which reaches every running node.
func (s *simulation) admit(service *simService) {
	p := s.newProcess(service)
	s.locked(func() {
		for _, n := range s.nodes {
			n.admitted[service] = true // a stopped node loses the mark when it starts
		}
	})
	s.logf("%s calls Admit", p.name)
	err := p.Admit(s.t.Context())
	s.logf("%s Admit: %v", p.name, err)
	_ = p.Close(s.t.Context())
}

// admitDuringOutage calls Admit while a node is down, and restarts nodes
// without waiting for the call to return.
func (s *simulation) admitDuringOutage(rng simRand, service *simService) {
	s.awaitForgottenLocks()
	down := simPick(rng, s.nodes...)
	s.stopNode(down)
	done := make(chan struct{})
	s.tasks.Go(func() {
		defer close(done)
		s.admit(service)
	})
	if s.clients > 0 { // go-redis redials, and Admit may include a node that is back within 250ms
		faketime.Sleep(250 * time.Millisecond)
	}
	faketime.Sleep(rng.upTo(4 * time.Second))
	s.restartNodes(rng, rng.IntN(len(s.nodes)+1))
	<-done
	if down.faulty {
		s.startNode(down)
	}
}

// raiseGuard follows the documented procedure: deploy the longer guard to every
// process, then call Admit. A minority of the nodes may restart meanwhile.
func (s *simulation) raiseGuard(rng simRand, service *simService) {
	if service.guard == simMaxTTL {
		return
	}
	s.awaitForgottenLocks()
	s.admit(service) // every node starts with the old limit
	s.locked(func() { service.guard = simMaxTTL })
	restarts := rng.IntN(s.quorum())
	for slot := range s.processes {
		if s.process(slot).service == service {
			s.replace(slot)
			faketime.Sleep(rng.upTo(16 * time.Second))
			s.restartNodes(rng, restarts)
			restarts = 0
		}
	}
	s.awaitForgottenLocks()
	s.locked(func() { service.maxTTL = simMaxTTL })
	s.admit(service)
}

// checkQuarantine checks that a write by p, which started at start and has just
// succeeded, could reach a quorum without quarantined nodes.
func (s *simulation) checkQuarantine(p *simProcess, op string, start time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	voters := slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool {
		recent := time.Since(n.restarted) < p.guard-p.guard/100 // the node's clock may be fast
		admitted := n.admitted[p.service]
		return recent && n.restarted.Before(start) && !admitted
	})
	if len(voters) < s.quorum() {
		s.failLocked(simQuarantine, "%s by %s succeeded with %d nodes out of quarantine", op, p.name, len(voters))
	}
}

// checkAdmission checks the result of a job's attempt on a free resource over
// healthy paths, and records which incarnations the job has seen.
func (s *simulation) checkAdmission(p *simProcess, start time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	voters := 0
	for _, n := range s.nodes {
		if n.faulty || !n.healed.Before(start) {
			continue
		}
		seen, ok := n.seen[p.service]
		switch {
		case !ok && err != nil: // a job that succeeds need not contact every node
			n.seen[p.service] = time.Now()
		case ok && start.Sub(seen) > p.guard+time.Second, n.restarted.IsZero():
			voters++
		}
	}
	if err != nil && voters >= s.quorum() {
		s.failLocked(simAdmission, "%s failed with %d nodes out of quarantine: %v", p.name, voters, err)
	}
}

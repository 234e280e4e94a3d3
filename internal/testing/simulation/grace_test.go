package simulation_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Without a restart guard, a resource never has two valid holders, however many nodes restart without their data.
// The grace period promises that only for holders that stay connected, so restarts are the only faults.
// It has the workload, the checks and the flags of TestSimulation.
func TestSimulation_Grace(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			rng := simRand{rand.New(rand.NewPCG(seed, 5))}
			s := newSimulation(t, seed, rng)
			s.guarded = false
			defer s.report()
			s.logf("%+v", s.simProfile)
			s.startNodes(rng, simPick(rng, 1, 3, 5))
			s.startServices(rng)
			for slot := range s.processes {
				s.spawn(rng, func(rng simRand) { s.runWorker(rng, slot) })
			}
			s.spawn(rng, s.injectDataLoss)
			s.finish()
		})
	})
}

// injectDataLoss restarts nodes together and in succession, also while they are in their grace period.
func (s *simulation) injectDataLoss(rng simRand) {
	for faketime.Sleep(rng.upTo(8 * time.Second)); s.running(); faketime.Sleep(rng.upTo(16 * time.Second)) {
		s.loseAndReacquire(rng)
		faketime.Sleep(rng.upTo(16 * time.Second))
		s.restartNodes(rng, 1+rng.IntN(len(s.nodes)))
	}
}

// loseAndReacquire restarts a majority without its data under a valid lock, which a rival then acquires. The rival is
// a long-lived process, or one that has never seen the previous servers.
func (s *simulation) loseAndReacquire(rng simRand) {
	holder := s.process(rng.IntN(len(s.processes)))
	lost := s.lockVictim(rng, holder)
	if lost == nil {
		return
	}
	faketime.Sleep(rng.upTo(2 * time.Second))
	wiped := rng.Perm(len(s.nodes))[:s.quorum()+rng.IntN(s.quorum())]
	rig.Each(wiped, func(i int) { s.stopNode(s.nodes[i]) })
	rig.Each(wiped, func(i int) { s.wipeNode(s.nodes[i]) })
	faketime.Sleep(simPick(rng, 0, rng.upTo(4*time.Second)))
	rig.Each(wiped, func(i int) { s.startNode(s.nodes[i]) })

	rival := s.peer(rng, holder)
	if rng.chance(0.5) {
		rival = s.newProcess(holder.service)
		defer rival.Close(s.t.Context())
	}
	if next := s.lockVictim(rng, rival); next != nil {
		if err := lost.Err(); !errors.Is(err, redlock.ErrLost) {
			s.t.Errorf("seed %d: Err of %s = %v after the next acquire, want ErrLost", s.seed, lost.name(), err)
		}
		_ = s.unlock(next)
	}
	_ = s.unlock(lost)
}

// lockVictim acquires a resource that the workers do not use. If that fails, it fails the test and returns nil.
func (s *simulation) lockVictim(rng simRand, p *simProcess) *simHold {
	r := newSimRequest(p, "victim", simMaxTTL)
	r.renewed = rng.chance(s.renew)
	lock, err := p.Lock(rig.WithTimeout(s.t, 2*simMaxTTL), r.resource, r.options()...)
	if err != nil {
		s.t.Errorf("seed %d: Lock by %s = %v, want the lock", s.seed, p.name, err)
		return nil
	}
	return s.acquired(r, lock)
}

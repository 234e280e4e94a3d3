package redlock_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/redlock"
)

// TestSimulation_Progress checks that the queue never keeps a free lock from a live waiter, while
// waiters are canceled, killed and frozen, a minority of the nodes is dead, and messages are lost.
// It takes the flags of TestSimulation.
//
// All processes of a bubble read one clock. Theirs is made wrong relative to each node's, and the
// test checks that no process sends its time to a queue.
func TestSimulation_Progress(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) { simulateProgress(t, seed) })
	})
}

const (
	progressLength = 8 * time.Second
	progressTTL    = time.Second
	progressCheck  = 10 * time.Millisecond

	// The longest time for which a lock may be unused: in any case, and if the nodes can tell who is gone.
	maxStall       = 1500 * time.Millisecond
	maxPromptStall = 100 * time.Millisecond
)

type progress struct {
	*rig
	seed                   uint64
	permits                int
	freezes, losesMessages bool

	mu           sync.Mutex
	waiting      map[*process]int // callers
	away         map[*process]bool
	held         map[*redlock.Lock]bool
	turns        int
	excusedUntil time.Time
	lastEvent    time.Time // an acquisition, or the last moment without a usable lock and a live waiter
}

func simulateProgress(t *testing.T, seed uint64) {
	rng := simRand{rand.New(rand.NewPCG(seed, 1))}
	p := &progress{
		rig: newRig(t, simPick(rng, 1, 3, 5), redlock.Config{}), seed: seed,
		permits: simPick(rng, 0, 0, 1, 3), freezes: seed%4 == 1 || seed%4 == 3, losesMessages: seed%4 >= 2,
		waiting: make(map[*process]int), away: make(map[*process]bool), held: make(map[*redlock.Lock]bool),
	}
	for _, n := range p.nodes {
		n.SetDelay(rng.upTo(rtt/2), rng.upTo(rtt/2))
		n.SetJitter(rtt / 4)
		n.AdvanceClock(rng.upTo(48*time.Hour) - 12*time.Hour)
		n.OnCommand(p.checkNoTime)
	}
	ctx := withTimeout(t, progressLength)
	var tasks sync.WaitGroup
	spawn := func(f func(simRand)) {
		own := rng.fork()
		tasks.Go(func() { f(own) })
	}
	for i := range 8 {
		proc := p.newProcess(redlock.Config{TTL: progressTTL, Owner: strconv.Itoa(i)})
		proc.setDistance(rng.upTo(4 * time.Millisecond))
		for range simPick(rng, 1, 1, 3) {
			spawn(func(rng simRand) { p.work(ctx, rng, proc) })
		}
		if i >= 2 {
			spawn(func(rng simRand) { p.harm(ctx, rng, proc) })
		}
	}
	spawn(func(rng simRand) { p.harmNodes(ctx, rng) })
	for p.lastEvent = time.Now(); ctx.Err() == nil && !t.Failed(); faketime.Advance(progressCheck) {
		p.check()
	}
	tasks.Wait()
	if p.turns < int(progressLength/maxStall) { // if every notification is lost
		t.Errorf("seed %d: only %d turns", seed, p.turns)
	}
}

func (p *progress) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// checkNoTime rejects a ticket that looks like a timestamp.
func (p *progress) checkNoTime(c fakeredis.Command) fakeredis.Action {
	if i := slices.Index(c.Args, "join"); i >= 0 {
		if ticket, _ := strconv.Atoi(c.Args[i+2]); ticket > 1e5 {
			p.t.Errorf("seed %d: the ticket %d is not a count", p.seed, ticket)
		}
	}
	return fakeredis.Action{}
}

// work acquires in a loop. Some of its waits are canceled.
func (p *progress) work(ctx context.Context, rng simRand, proc *process) {
	opts := []redlock.LockOption{redlock.WithWait(time.Minute)}
	if p.permits > 0 {
		opts = append(opts, redlock.WithPermits(p.permits))
	}
	for ; ctx.Err() == nil; faketime.Sleep(rng.upTo(100 * time.Millisecond)) {
		waiting, cancel := context.WithTimeout(ctx, simPick(rng, time.Minute, rng.upTo(time.Second)))
		p.locked(func() { p.waiting[proc]++ })
		lock, err := proc.Lock(waiting, "a", opts...)
		cancel()
		p.locked(func() { p.waiting[proc]-- })
		if err == nil {
			p.acquired(lock)
			faketime.Sleep(rng.upTo(200 * time.Millisecond))
			_ = lock.Unlock(context.Background())
		}
	}
}

func (p *progress) acquired(lock *redlock.Lock) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.held {
		switch {
		case !other.Valid():
			delete(p.held, other)
		case other.Resource() == lock.Resource() && lock.Valid():
			p.t.Errorf("seed %d: %v and %v are both valid", p.seed, other, lock)
		}
	}
	p.held[lock] = true
	p.turns++
	p.lastEvent = time.Now()
}

// harm kills or freezes a process for the rest of the run.
func (p *progress) harm(ctx context.Context, rng simRand, proc *process) {
	faketime.Sleep(time.Duration(rng.Int64N(int64(2 * progressLength))))
	if ctx.Err() != nil {
		return
	}
	p.locked(func() {
		p.away[proc] = true
		if p.freezes || p.losesMessages { // the limit is for the faults that have happened when a stall begins
			p.lastEvent = time.Now()
		}
		p.excuseLocked(p.permits > 0 && p.hasKey(proc))
	})
	if p.freezes {
		proc.freeze()
	} else {
		proc.kill()
	}
}

// harmNodes kills a minority, and loses the messages of any node for a while.
func (p *progress) harmNodes(ctx context.Context, rng simRand) {
	minority := p.nodes[:len(p.nodes)/2]
	for ; ctx.Err() == nil; faketime.Sleep(rng.upTo(2 * time.Second)) {
		if len(minority) > 0 && rng.chance(0.2) {
			p.locked(func() { p.excuseLocked(false) })
			minority[0].Kill()
			minority = minority[1:]
		}
		simPick(rng, p.nodes...).SetMute(p.losesMessages && rng.chance(0.6))
	}
}

// check fails if the lock, or every permit, has been free for too long although a live process waits.
func (p *progress) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	wanted := false
	for proc, callers := range p.waiting {
		wanted = wanted || callers > 0 && !p.away[proc]
	}
	if !wanted || !p.allFree() {
		p.lastEvent = time.Now()
	}
	limit := maxStall
	if !p.freezes && !p.losesMessages && time.Now().After(p.excusedUntil) {
		limit = maxPromptStall
	}
	if stall := time.Since(p.lastEvent); stall > limit {
		p.t.Errorf("seed %d: unused for %v, with %d nodes and %d permits", p.seed, stall, len(p.nodes), p.permits)
	}
}

func (p *progress) allFree() bool {
	isLock := func(key string) bool { return key[0] == 'a' }
	live := p.nodes[len(p.nodes)/2:]
	return !slices.ContainsFunc(live, func(n *fakeredis.Node) bool { return slices.ContainsFunc(n.Keys(), isLock) })
}

// excuseLocked allows a long stall after a kill that the nodes cannot notice: the offer has been
// sent already, or it is a permit, whose expiry only a poll finds.
func (p *progress) excuseLocked(holdsPermit bool) {
	if holdsPermit || p.allFree() {
		p.excusedUntil = time.Now().Add(progressTTL + maxStall)
	}
}

// hasKey reports whether any node has a key of proc. Its acquire may be on its way to the others.
func (p *progress) hasKey(proc *process) bool {
	return slices.ContainsFunc(p.nodes[len(p.nodes)/2:], func(n *fakeredis.Node) bool {
		return slices.ContainsFunc(n.Keys(), func(key string) bool { return strings.HasSuffix(n.Get(key), "@"+proc.owner) })
	})
}

// These seeds have left a free permit unused: two new waiters each saw the other ahead, or both saw a dead one.
func TestSimulation_NewWaiters(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{945026968, 945027000} {
		for range *rounds {
			synctest.Test(t, func(t *testing.T) { simulateProgress(t, seed) })
		}
	}
}

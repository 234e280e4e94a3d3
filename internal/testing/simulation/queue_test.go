package simulation_test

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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// TestSimulation_Progress checks that the queue never keeps a free lock from a live waiter, while
// waiters are canceled, killed and frozen, a minority of the nodes is dead, and messages and
// queues are lost.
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

	// maxPromptStall replaces rig.MaxStall if waiters are only canceled.
	maxPromptStall = 100 * time.Millisecond
)

type progress struct {
	*rig.Rig
	seed                       uint64
	permits                    int
	kills, freezes             bool
	losesQueues, losesMessages bool

	mu           sync.Mutex
	waiting      map[*rig.Process]int // callers
	away         map[*rig.Process]bool
	held         map[*redlock.Lock]bool
	turns        int
	excusedUntil time.Time
	usedAt       map[string]time.Time // by key: when it last was held, or nobody wanted it
}

func simulateProgress(t *testing.T, seed uint64) {
	rng := simRand{rand.New(rand.NewPCG(seed, 1))}
	p := &progress{
		Rig: rig.New(t, simPick(rng, 1, 3, 5), redlock.Config{}), seed: seed,
		permits: simPick(rng, 0, 0, 1, 3), kills: seed%3 == 1, freezes: seed%3 == 2,
		losesQueues: seed%2 == 1, losesMessages: seed%4 == 1,
		waiting: make(map[*rig.Process]int), away: make(map[*rig.Process]bool), held: make(map[*redlock.Lock]bool),
		usedAt: make(map[string]time.Time),
	}
	for _, n := range p.Nodes {
		n.SetDelay(rng.upTo(rig.RTT/2), rng.upTo(rig.RTT/2))
		n.SetJitter(rig.RTT / 4)
		n.AdvanceClock(rng.upTo(48*time.Hour) - 12*time.Hour)
		n.OnCommand(p.checkNoTime)
	}
	ctx := rig.WithTimeout(t, progressLength)
	var tasks sync.WaitGroup
	spawn := func(f func(simRand)) {
		own := rng.fork()
		tasks.Go(func() { f(own) })
	}
	disaster := rng.upTo(progressLength) // at which several processes fail at once
	for i := range 10 {
		proc := p.NewProcess(redlock.Config{TTL: progressTTL, Owner: strconv.Itoa(i)})
		proc.SetDistance(rng.upTo(4 * time.Millisecond))
		for range simPick(rng, 1, 1, 3) {
			spawn(func(rng simRand) { p.work(ctx, rng, proc) })
		}
		if i >= 2 && (p.kills || p.freezes) {
			spawn(func(rng simRand) { p.harm(ctx, proc, simPick(rng, disaster, rng.upTo(2*progressLength))) })
		}
	}
	spawn(func(rng simRand) { p.harmNodes(ctx, rng) })
	for p.locked(p.restartLocked); ctx.Err() == nil && !t.Failed(); faketime.Advance(progressCheck) {
		p.check()
	}
	tasks.Wait()
	if p.turns < int(progressLength/rig.MaxStall) { // if every notification is lost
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
			p.T.Errorf("seed %d: the ticket %d is not a count", p.seed, ticket)
		}
	}
	return fakeredis.Action{}
}

// work acquires in a loop. Some of its waits are canceled.
func (p *progress) work(ctx context.Context, rng simRand, proc *rig.Process) {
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
		if err != nil && p.losesMessages && p.isFirst(proc) { // that is a handoff too
			p.locked(p.restartLocked)
		}
		if err == nil {
			p.acquired(lock)
			faketime.Sleep(rng.upTo(200 * time.Millisecond))
			_ = lock.Unlock(context.Background())
		}
	}
}

// isFirst reports whether a caller of proc is first in the queue of any node.
func (p *progress) isFirst(proc *rig.Process) bool {
	return slices.ContainsFunc(p.Nodes, func(n *fakeredis.Node) bool {
		return slices.ContainsFunc(rig.QueueKeys(n), func(queue string) bool {
			return strings.HasSuffix(n.Do("ZRANGE", queue, "0", "0"), "@"+proc.Owner+"\r\n")
		})
	})
}

func (p *progress) acquired(lock *redlock.Lock) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.held {
		switch {
		case !other.Valid():
			delete(p.held, other)
		case other.Resource() == lock.Resource() && lock.Valid():
			p.T.Errorf("seed %d: %v and %v are both valid", p.seed, other, lock)
		}
	}
	p.held[lock] = true
	p.turns++
	p.usedAt[lock.Resource()] = time.Now()
	if p.losesMessages { // the limit is then for each handoff, and each takes any one of the free permits
		p.restartLocked()
	}
}

// harm kills or freezes a process after a while, for the rest of the run.
func (p *progress) harm(ctx context.Context, proc *rig.Process, after time.Duration) {
	faketime.Sleep(after)
	if ctx.Err() != nil {
		return
	}
	p.locked(func() {
		p.away[proc] = true
		p.restartLocked() // the limit is for the faults that have happened when a stall begins
	})
	if p.freezes {
		proc.Freeze()
	} else {
		proc.Kill()
	}
}

// harmNodes kills a minority, loses the messages of any node for a while, and deletes the queues.
func (p *progress) harmNodes(ctx context.Context, rng simRand) {
	minority := p.Nodes[:len(p.Nodes)/2]
	for ; ctx.Err() == nil; faketime.Sleep(rng.upTo(2 * time.Second)) {
		if len(minority) > 0 && rng.chance(0.2) {
			p.locked(func() { p.excusedUntil = time.Now().Add(rig.MaxStall) }) // it may have had the only wake-up
			minority[0].Kill()
			minority = minority[1:]
		}
		simPick(rng, p.Nodes...).SetMute(p.losesMessages && rng.chance(0.6))
		if p.losesQueues && rng.chance(0.3) {
			rig.Each(p.Nodes[len(p.Nodes)/2:], rig.DeleteQueues)
			p.locked(p.restartLocked) // the limit counts from the last failure
		}
	}
}

// keys returns the key of the lock, or those of the permits.
func (p *progress) keys() []string {
	if p.permits == 0 {
		return []string{"a"}
	}
	return []string{"a:0", "a:1", "a:2"}[:p.permits]
}

func (p *progress) restartLocked() {
	rig.Each(p.keys(), func(key string) { p.usedAt[key] = time.Now() })
}

// check fails if the lock or a permit has been free for too long although a live process waits.
func (p *progress) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	wanted := false
	for proc, callers := range p.waiting {
		wanted = wanted || callers > 0 && !p.away[proc]
	}
	limit := rig.MaxStall
	if len(p.away) == 0 && !p.losesQueues && time.Now().After(p.excusedUntil) {
		limit = maxPromptStall
	}
	for _, key := range p.keys() {
		exists := func(n *fakeredis.Node) bool { return n.Exists(key) }
		if !wanted || slices.ContainsFunc(p.Nodes[len(p.Nodes)/2:], exists) {
			p.usedAt[key] = time.Now()
		}
		if stall := time.Since(p.usedAt[key]); stall > limit {
			p.T.Errorf("seed %d: %q is unused for %v, with %d nodes and %d permits", p.seed, key, stall, len(p.Nodes), p.permits)
		}
	}
}

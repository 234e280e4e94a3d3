package recipes_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

var seeds = flag.Uint64("seeds", 2, "number of fault schedules in TestSimulation")

const (
	faultPhase = 30 * time.Second
	simTTL     = 4 * time.Second
	simPermits = 2
)

// A simulation runs all recipes in several processes, and counts who is inside each critical section.
type simulation struct {
	*network
	end time.Time // of the faults

	mu      sync.Mutex // guards the fields below
	rng     *rand.Rand
	inside  map[string]int
	entered map[string]bool
}

// Under partitions, delays, restarts and a crash, no critical section exceeds its capacity. Afterwards
// every call completes and no key is left. The seed fixes the faults, but not the scheduling.
func TestSimulation(t *testing.T) {
	cases := make(map[string]uint64)
	for seed := range *seeds {
		cases[fmt.Sprint("seed=", seed)] = seed
	}
	simulateEach(t, cases, func(t *testing.T, n *network, seed uint64) {
		s := &simulation{
			network: n, end: time.Now().Add(faultPhase), rng: rand.New(rand.NewPCG(seed, 0)),
			inside: make(map[string]int), entered: make(map[string]bool),
		}
		faults := rand.New(rand.NewPCG(seed, 1))
		var processes []process
		var workers sync.WaitGroup
		for range 4 {
			p := n.start(redlock.Config{TTL: simTTL})
			processes = append(processes, p)
			for name, call := range s.calls(p) {
				workers.Go(func() { s.repeat(p, name, call) })
			}
		}
		time.AfterFunc(upTo(faults, faultPhase), processes[0].host.Crash)
		for time.Until(s.end) > 2*simTTL {
			s.inject(faults, processes[faults.IntN(len(processes))])
			faketime.Sleep(upTo(faults, 3*time.Second))
		}
		workers.Wait()
		for _, section := range []string{"leader", "s", "job"} {
			require.Equal(t, "entered "+section, s.entered[section], true)
		}
		require.Between(t, "sections entered, with at least two of a group", len(s.entered), 5, 7)
		for _, p := range processes {
			require.Equal(t, "held locks", len(p.m.Held()), 0)
		}
		n.each(func(node *fakeredis.Node) { node.Do("DEL", "job:period") }) // left to expire by design
		n.wantKeys("")
	})
}

func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// inject restarts a node or disturbs some paths of p, for up to twice the TTL.
func (s *simulation) inject(rng *rand.Rand, p process) {
	duration := upTo(rng, 2*simTTL)
	if rng.IntN(5) == 0 {
		node := s.nodes[rng.IntN(3)]
		node.Kill()
		time.AfterFunc(duration, node.Start)
		return
	}
	for _, i := range rng.Perm(3)[rng.IntN(3):] {
		path := p.host.Path(s.nodes[i])
		if rng.IntN(5) == 0 {
			path.SetDelay(upTo(rng, time.Second), upTo(rng, time.Second))
			time.AfterFunc(duration, func() { path.SetDelay(0, 0) })
			continue
		}
		fault := []func(bool){path.Stall, path.Blackhole, path.DropReplies, path.Reject}[rng.IntN(4)]
		fault(true)
		time.AfterFunc(duration, func() { fault(false) })
	}
}

func (s *simulation) calls(p process) map[string]func(context.Context) error {
	m := p.m
	permits := semaphore(s.t, m, simPermits)
	return map[string]func(context.Context) error{
		"Election":  func(ctx context.Context) error { return asLeader(ctx, m, s.section(p, 1, "leader")) },
		"Semaphore": func(ctx context.Context) error { return permits.Do(ctx, s.section(p, simPermits, "s")) },
		"Once":      func(ctx context.Context) error { return inPeriod(ctx, m, s.section(p, 1, "job")) },
		"Group": func(ctx context.Context) error {
			names := s.pickResources()
			return recipes.DoAll(ctx, m, names, func(ctx context.Context, _ *recipes.Group) error {
				return s.section(p, 1, names...)(ctx, nil)
			})
		},
	}
}

func (s *simulation) pickResources() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.rng.Perm(4)[:2+s.rng.IntN(2)] {
		names = append(names, fmt.Sprint("r", i))
	}
	return names
}

// repeat calls a recipe during the faults, and once more afterwards, when it must succeed.
func (s *simulation) repeat(p process, name string, call func(context.Context) error) {
	ctx := timeout(s.t, 4*faultPhase) // reached only in a deadlock
	for time.Now().Before(s.end) && !p.host.Crashed() {
		call(ctx)
		faketime.Sleep(time.Second)
	}
	faketime.Sleep(time.Until(s.end) + 3*simTTL)
	if p.host.Crashed() {
		p.m.Close(timeout(s.t, 0))
	} else if err := call(ctx); err != nil {
		s.t.Errorf("%s after the faults: %v", name, err)
	}
}

// section returns a job that occupies the named sections for a random time, or until it is canceled.
// Random faults rarely outlast a lock, so some jobs also cut their process off from all nodes.
func (s *simulation) section(p process, capacity int, names ...string) job {
	add := func(delta int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, name := range names {
			s.inside[name] += delta
			s.entered[name] = true
			if s.inside[name] > capacity {
				s.t.Errorf("%s has %d holders, want at most %d", name, s.inside[name], capacity)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	duration := upTo(s.rng, 2*simTTL) >> s.rng.IntN(4)
	isolate := s.rng.IntN(3) == 0
	return func(ctx context.Context, lock *redlock.Lock) error {
		add(1)
		defer add(-1)
		if isolate && time.Until(s.end) > 2*simTTL {
			s.each(func(node *fakeredis.Node) {
				p.host.Path(node).Stall(true)
				time.AfterFunc(simTTL, func() { p.host.Path(node).Stall(false) })
			})
			return work(4*simTTL)(ctx, lock)
		}
		return work(duration)(ctx, lock)
	}
}

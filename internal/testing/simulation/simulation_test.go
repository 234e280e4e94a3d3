package simulation_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
)

var (
	simSeed     = flag.Uint64("sim.seed", 1, "first seed of TestSimulation; 0 picks one at random")
	simSeeds    = flag.Uint64("sim.seeds", 24, "number of seeds that TestSimulation runs")
	simDuration = flag.Duration("sim.duration", 0, "run TestSimulation for this long, ignoring -sim.seeds")
	simTrace    = flag.Bool("sim.trace", false, "print the history of each seed that fails")
)

// TestSimulation checks that a resource never has a writer and another holder, and that a
// minority failure loses no lock, under random workloads and faults in fake
// time. The properties are listed in check_test.go.
//
// A seed fixes the simulation's choices, but not the library's jitter or the
// order of goroutines, so a failure may take several runs to reproduce.
func TestSimulation(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) { simulate(t, seed) })
	})
}

// forEachSeed runs a subtest for each of the seeds that the flags select.
func forEachSeed(t *testing.T, run func(t *testing.T, seed uint64)) {
	first := *simSeed
	if first == 0 {
		first = rand.Uint64N(1e9)
	}
	start := time.Now()
	more := func(done uint64) bool {
		if *simDuration > 0 {
			return time.Since(start) < *simDuration
		}
		return done < *simSeeds
	}
	var done uint64
	for ; more(done); done++ {
		seed := first + done
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { run(t, seed) })
	}
	t.Logf("ran %d seeds, starting at %d", done, first)
}

const (
	simLength = 40 * time.Second // of the workload
	simMaxTTL = 10 * time.Second
)

// simulation is the state of one seed.
type simulation struct {
	t     *testing.T
	seed  uint64
	start time.Time
	net   *fakeredis.Net
	nodes []*simNode
	tasks sync.WaitGroup
	simProfile

	// mu guards the fields below and the mutable fields of nodes, services,
	// processes and holds. It is never held while time passes.
	mu         sync.Mutex
	services   []*simService
	processes  []*simProcess   // the long-lived ones
	started    int             // number of processes so far
	pools      []*redis.Client // behind the redlock.Client nodes
	holds      []*simHold
	unanswered []simRequest         // attempts without expiry that may have left their keys on a majority
	tokens     map[string]*simToken // by key
	fences     map[string]uint64    // the latest fencing token, by key
	cleared    map[string]bool      // keys that Close reported as removed
	violated   map[simProperty]bool

	historyMu sync.Mutex
	history   []string // guarded by historyMu
}

// simProfile biases one seed. Rare interleavings are reached sooner when each
// seed stresses a few features than when all seeds use the same mix.
type simProfile struct {
	guarded   bool
	clients   int // of every three processes, how many use redlock.Client nodes
	resources int
	holdTime  time.Duration // upper bound between two calls on a lock

	// Probabilities of using a feature.
	renew, fence, reuse, handOver, share float64
}

func newSimulation(t *testing.T, seed uint64, rng simRand) *simulation {
	return &simulation{
		t: t, seed: seed, start: time.Now(), net: fakeredis.NewNet(),
		tokens:   make(map[string]*simToken),
		fences:   make(map[string]uint64),
		cleared:  make(map[string]bool),
		violated: make(map[simProperty]bool),
		simProfile: simProfile{
			guarded:   rng.chance(0.4),
			clients:   []int{0, 0, 1, 3}[seed%4],
			resources: simPick(rng, 1, 2, 4),
			holdTime:  simPick(rng, time.Second, 4*time.Second),
			renew:     simPick(rng, 0.2, 0.8),
			fence:     simPick(rng, 0, 0.5, 1),
			reuse:     simPick(rng, 0, 0.3, 0.9),
			handOver:  simPick(rng, 0, 0.3, 0.7),
			share:     []float64{0, 0.3, 0.7}[seed%3],
		},
	}
}

func simulate(t *testing.T, seed uint64) {
	rng := simRand{rand.New(rand.NewPCG(seed, 0))}
	s := newSimulation(t, seed, rng)
	defer s.report()
	s.logf("%+v", s.simProfile)
	s.startNodes(rng, simPick(rng, 3, 3, 5))
	s.startServices(rng)
	for slot := range s.processes {
		s.spawn(rng, func(rng simRand) { s.runWorker(rng, slot) })
		s.spawn(rng, func(rng simRand) { s.runWorker(rng, slot) })
		s.spawn(rng, func(rng simRand) { s.injectPathFaults(rng, slot) })
	}
	s.spawn(rng, s.runJobs)
	if s.guarded {
		s.spawn(rng, s.operateGuarded)
	} else {
		s.spawn(rng, s.injectNodeFaults)
		s.spawn(rng, s.injectCrashes)
	}
	s.finish()
}

// finish checks the invariants until all tasks have ended, and then the recovery.
func (s *simulation) finish() {
	stop := s.monitor()
	s.tasks.Wait()
	stop()
	s.checkRecovery()
	s.closePools()
}

func (s *simulation) running() bool { return time.Since(s.start) < simLength }

func (s *simulation) quorum() int { return len(s.nodes)/2 + 1 }

// spawn runs f with its own generator, so that its choices do not depend on
// when other goroutines make theirs.
func (s *simulation) spawn(rng simRand, f func(simRand)) {
	own := rng.fork()
	s.tasks.Go(func() { f(own) })
}

func (s *simulation) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *simulation) logf(format string, args ...any) {
	if !*simTrace {
		return
	}
	line := fmt.Sprintf("%8.4f %s", time.Since(s.start).Seconds(), fmt.Sprintf(format, args...))
	s.historyMu.Lock()
	defer s.historyMu.Unlock()
	s.history = append(s.history, line)
}

func (s *simulation) report() {
	if !s.t.Failed() {
		return
	}
	s.historyMu.Lock()
	defer s.historyMu.Unlock()
	test, _, _ := strings.Cut(s.t.Name(), "/")
	s.t.Logf("replay: go test ./internal/testing/simulation -run '^%s$' -count 50 -failfast "+
		"-sim.trace -sim.seeds 1 -sim.seed %d\n%s",
		test, s.seed, strings.Join(s.history, "\n"))
}

type simRand struct{ *rand.Rand }

func (r simRand) fork() simRand { return simRand{rand.New(rand.NewPCG(r.Uint64(), 0))} }

func (r simRand) chance(p float64) bool { return r.Float64() < p }

// upTo returns a positive duration, spread over six binary orders of magnitude.
func (r simRand) upTo(limit time.Duration) time.Duration {
	limit >>= r.IntN(6)
	return limit - time.Duration(r.Int64N(int64(limit/2)))
}

func simPick[T any](rng simRand, choices ...T) T { return choices[rng.IntN(len(choices))] }

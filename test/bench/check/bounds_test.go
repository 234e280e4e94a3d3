// Package check holds the library to its bounds on speed. It is a benchmark, so
// that no run of the tests takes it along; `make bench-check` runs it.
package check

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/bench"
)

// A bound has no tolerance. Noise is met by turns: the contestants alternate, each
// round starts with another one, and the medians of the rounds are compared. A
// machine that is busy for a second disturbs one round, not the median.
const (
	maxLatency = 0.85 // times the fan-out's, one caller
	maxMallocs = 16   // a pair
	maxFault   = 1.5  // times the same operation with all five servers

	maxFenced       = 1.15  // times the latency without a fence
	maxSecondRounds = 0.015 // of the locks that nobody else wants
)

// BenchmarkBounds fails if one of the bounds is missed. It runs once, whatever
// -benchtime says.
func BenchmarkBounds(b *testing.B) {
	b.Run("one-caller", oneCaller)
	b.Run("64-callers", throughput{callers: 64, redsync: 10, rueidislock: 3, ceiling: 0.72}.check)
	b.Run("1024-callers", throughput{callers: 1024, redsync: 14, rueidislock: 4, ceiling: 0.76}.check)
	b.Run("fence", fence)
	b.Run("faults", faults)
	b.Run("hand-off", handOff)
	b.Run("one-process", oneProcess)
	b.Run("eight-processes", eightProcesses)
	b.Run("crowd", crowd)
	b.Run("semaphore", semaphore)
	b.Run("waiters", waiters)
	b.Run("renewals", renewals)
	b.Run("deployments", deployments)
	b.Run("recipes", recipes)
}

// alone is for one caller. Many short turns even out a machine whose speed changes.
var alone = bench.Rounds{Callers: 1, N: 25, Turn: 100 * time.Millisecond}

func oneCaller(b *testing.B) {
	q := bench.Start(b, 1)
	turns := alone.Alternate(b, q.Redlock(), q.FanOut(b))
	ours, theirs := turns[0].Latency(0.5), turns[1].Latency(0.5)
	show("one caller, lock+unlock", "redlock %v (%d failed), fan-out %v", round(ours), turns[0].Failed(), round(theirs))
	atMost(b, "redlock / fan-out", float64(ours)/float64(theirs), maxLatency)
	atMost(b, "allocations", turns[0].Mallocs(), maxMallocs)
}

// throughput is how many times as fast as each of the others so many callers must be.
type throughput struct {
	callers                       int
	redsync, rueidislock, ceiling float64
}

func (least throughput) check(b *testing.B) {
	c := bench.Rounds{Callers: least.callers, N: 5, Turn: 400 * time.Millisecond}.Compare(b)
	ours := c.Redlock.PerSecond()
	show(fmt.Sprint(least.callers, " callers, lock+unlock"), "%.0f a second (%d failed)", ours, c.Redlock.Failed())
	atLeast(b, "redlock / redsync's better mode", ours/c.Redsync.PerSecond(), least.redsync)
	atLeast(b, "redlock / rueidislock", ours/c.Rueidislock.PerSecond(), least.rueidislock)
	atLeast(b, "redlock / ceiling", ours/c.Ceiling, least.ceiling)
	atMost(b, "allocations", c.Redlock.Mallocs(), maxMallocs)
}

// fence compares locks with and without one. A node is sent two scripts for each pair,
// and one more where the nodes have not granted the same fence.
func fence(b *testing.B) {
	q := bench.Start(b, 1)
	before := bench.Calls(b, q.Servers[0], "evalsha")
	pairs := float64(len(q.Redlock(redlock.WithFence()).For(b, 1, 2*time.Second).Latencies))
	atMost(b, "second rounds", max(0, float64(bench.Calls(b, q.Servers[0], "evalsha")-before)/pairs-2), maxSecondRounds)
	turns := alone.Alternate(b, q.Redlock(redlock.WithFence()), q.Redlock())
	fenced, plain := turns[0].Latency(0.5), turns[1].Latency(0.5)
	show("one caller, lock+unlock", "with a fence %v, without %v", round(fenced), round(plain))
	atMost(b, "with a fence / without", float64(fenced)/float64(plain), maxFenced)
}

// faults compares this library's operations with four servers and with five.
func faults(b *testing.B) {
	q := bench.Start(b, 1)
	q.Operations(b, during(200*time.Millisecond)) // warm
	for _, fault := range bench.Faults {
		var five, four sample
		for _, s := range q.Servers[:3] {
			five.add(q.Operations(b, during(500*time.Millisecond)))
			fault.Begin(b, s)
			// Long enough for the node to be given up, looked for and not found.
			four.add(q.Operations(b, during(2*time.Second)))
			fault.Repair(b, s)
			q.AwaitAll(b)
		}
		for _, operation := range slices.Sorted(maps.Keys(five.medians)) {
			all, rest := bench.Median(five.medians[operation]), bench.Median(four.medians[operation])
			show(fault.Name+", "+operation, "median %v, the largest %v; with all five %v, the largest %v",
				round(rest), round(four.largest[operation]), round(all), round(five.largest[operation]))
			atMost(b, "ratio of medians", float64(rest)/float64(all), maxFault)
		}
	}
}

// sample is what the turns of one kind came to, by operation.
type sample struct {
	medians map[string][]time.Duration // one a turn
	largest map[string]time.Duration   // of all turns
}

func (s *sample) add(timings bench.Timings) {
	if s.medians == nil {
		s.medians, s.largest = map[string][]time.Duration{}, map[string]time.Duration{}
	}
	for operation, took := range timings {
		s.medians[operation] = append(s.medians[operation], bench.Median(took))
		s.largest[operation] = max(s.largest[operation], slices.Max(took))
	}
}

func during(d time.Duration) func() bool {
	end := time.Now().Add(d)
	return func() bool { return time.Now().Before(end) }
}

func round(d time.Duration) time.Duration { return d.Round(time.Microsecond) }

func show(what, format string, args ...any) {
	fmt.Printf("%-34s %s\n", what, fmt.Sprintf(format, args...))
}

func atMost(tb testing.TB, what string, have, bound float64) {
	tb.Helper()
	judge(tb, have <= bound, "%s %.2f, at most %g", what, have, bound)
}

func atLeast(tb testing.TB, what string, have, bound float64) {
	tb.Helper()
	judge(tb, have >= bound, "%s %.2f, at least %g", what, have, bound)
}

// judge prints a figure with its bound. One that is missed fails the run.
func judge(tb testing.TB, met bool, format string, args ...any) {
	tb.Helper()
	figure := fmt.Sprintf(format, args...)
	if met {
		fmt.Println("    ok    ", figure)
		return
	}
	fmt.Println("    MISSED", figure)
	tb.Error(figure)
}

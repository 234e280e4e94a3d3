package check

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

const (
	minAcquisitions = 1.2  // times rueidislock's, 64 callers of one process
	maxWait         = 1.3  // times callers x cycle, the 99th of 100
	minFairness     = 0.95 // Jain's index, one process
	minFairnessOf8  = 0.9  // and 8 processes
)

// The contenders for one resource.
const (
	ours   = "redlock"
	theirs = "rueidislock"
)

// handOff compares five servers, each of which also updates the queue, with one.
func handOff(b *testing.B) {
	took := bench.HandOffs(b, ours, theirs)
	show("hand-off between two processes", "%s %v, %s %v", ours, took[ours], theirs, took[theirs])
	atMost(b, "redlock / rueidislock", float64(took[ours])/float64(took[theirs]), 1.35)
}

func oneProcess(b *testing.B) {
	const callers = 64
	job := bench.Job{Callers: callers, Hold: time.Millisecond, For: 2 * time.Second}
	contests := bench.Contests(b, 1, 3, job, ours, theirs)
	longest := func(c bench.Contest) float64 {
		waits, cycle := c.Waits(), 1/c.PerSecond()
		return waits[len(waits)*99/100].Seconds() / (callers * cycle)
	}
	fairness := func(c bench.Contest) float64 { _, callers := c.Fairness(); return callers }
	for _, name := range []string{ours, theirs} {
		show("64 callers, one resource", "%-18s %.0f a second, p99 %.2f x callers x cycle, fairness %.3f", name,
			bench.MedianOf(contests[name], bench.Contest.PerSecond), bench.MedianOf(contests[name], longest),
			bench.MedianOf(contests[name], fairness))
	}
	have := bench.MedianOf(contests[ours], bench.Contest.PerSecond)
	better := bench.MedianOf(contests[theirs], bench.Contest.PerSecond)
	atLeast(b, "redlock / rueidislock", have/better, minAcquisitions)
	atMost(b, "p99 / (callers x cycle)", bench.MedianOf(contests[ours], longest), maxWait)
	atLeast(b, "fairness", bench.MedianOf(contests[ours], fairness), minFairness)
}

func eightProcesses(b *testing.B) {
	contests := bench.Contests(b, 8, 3, bench.Job{Callers: 8, Hold: time.Millisecond, For: 3 * time.Second}, ours, theirs)
	processes := func(c bench.Contest) float64 { processes, _ := c.Fairness(); return processes }
	callers := func(c bench.Contest) float64 { _, callers := c.Fairness(); return callers }
	for _, name := range []string{ours, theirs} {
		all := contests[name]
		show("8 processes x 8 callers", "%-18s %.0f a second, fairness %.3f over processes, %.3f over callers", name,
			bench.MedianOf(all, bench.Contest.PerSecond), bench.MedianOf(all, processes), bench.MedianOf(all, callers))
	}
	atLeast(b, "fairness over processes", bench.MedianOf(contests[ours], processes), minFairnessOf8)
	atLeast(b, "fairness over callers", bench.MedianOf(contests[ours], callers), minFairnessOf8)
}

// crowd checks that neither the cost nor the order depends on the number of waiting managers.
func crowd(b *testing.B) {
	for _, distant := range []bool{false, true} {
		c := bench.Crowd{Library: bench.RedlockLibrary, Nodes: bench.Nodes, Distant: distant, Hold: bench.CrowdHold}
		runs := map[int][]bench.CrowdResult{}
		for _, clients := range []int{8, 128, 128, 8, 8, 128} {
			c.Clients = clients
			// The sub-benchmark closes its managers and servers before the next run.
			b.Run("run", func(b *testing.B) { runs[clients] = append(runs[clients], c.Measure(b)) })
		}
		perSecond := func(r bench.CrowdResult) float64 { return r.PerSecond }
		few, many := bench.MedianOf(runs[8], perSecond), bench.MedianOf(runs[128], perSecond)
		show("128 managers, one resource", "distant %t: %.0f a second, %.0f with 8", distant, many, few)
		atLeast(b, "128 managers / 8", many/few, 0.85)
		for _, r := range runs[128] {
			atMost(b, "requests per lock and node", r.Requests, 8)
			atMost(b, "times passed / contenders", float64(r.MostPassed)/128, 2)
		}
	}
}

func semaphore(b *testing.B) {
	c := bench.Crowd{
		Library: bench.SemaphoreLibrary(100), Permits: 100, Clients: 10, Callers: 20,
		Nodes: bench.Nodes, Hold: 100 * time.Millisecond,
	}
	r := c.Measure(b)
	show("100 permits, 200 workers", "%.0f a second, %.1f requests each", r.PerSecond, r.Requests)
	atLeast(b, "share of the possible work", c.Share(r), 0.85)
}

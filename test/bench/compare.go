package bench

import (
	"cmp"
	"slices"
	"testing"
	"time"
)

// Turns are those of one contestant. Their figures are the medians.
type Turns []Turn

// PerSecond is the number of pairs a second.
func (ts Turns) PerSecond() float64 { return MedianOf(ts, Turn.PerSecond) }

// Mallocs is the number of allocations for a pair.
func (ts Turns) Mallocs() float64 { return MedianOf(ts, Turn.MallocsPerPair) }

// Latency is the time within which that share of the pairs was done.
func (ts Turns) Latency(share float64) time.Duration {
	return MedianOf(ts, func(t Turn) time.Duration { return t.Latencies[int(share*float64(len(t.Latencies)))] })
}

// Failed is the sum of the tries that failed.
func (ts Turns) Failed() (n int) {
	for _, t := range ts {
		n += t.Failed
	}
	return n
}

// Rounds says how contestants take turns.
type Rounds struct {
	Callers, N int
	Turn       time.Duration
	after      func() // each round
}

// Alternate gives each contestant its turn in each round, and starts each round with
// another one. It returns the turns by contestant.
func (r Rounds) Alternate(tb testing.TB, all ...Contestant) []Turns {
	tb.Helper()
	for _, c := range all {
		c.For(tb, r.Callers, 200*time.Millisecond) // warm
	}
	turns := make([]Turns, len(all))
	for round := range r.N {
		for i := range all {
			next := (round + i) % len(all)
			turns[next] = append(turns[next], all[next].For(tb, r.Callers, r.Turn))
		}
		if r.after != nil {
			r.after()
		}
	}
	return turns
}

// Comparison is what all contestants did on the same servers.
type Comparison struct {
	Redlock, FanOut, Rueidislock Turns
	Redsync                      Turns   // in its better mode
	Ceiling                      float64 // pairs a second, with a script for each release
	BatchedCeiling               float64 // with one for 64 releases
}

// Compare starts servers, and has all contestants and the ceiling take turns on them.
func (r Rounds) Compare(tb testing.TB) Comparison {
	tb.Helper()
	q := Start(tb, r.Callers)
	var ceilings, batched []float64
	r.after = func() {
		ceilings = append(ceilings, q.Ceiling(tb, r.Callers, 1, r.Turn))
		batched = append(batched, q.Ceiling(tb, r.Callers, min(r.Callers, 64), r.Turn))
	}
	turns := r.Alternate(tb, q.Redlock(), q.FanOut(tb), q.Rueidislock(tb), q.Redsync(), q.RedsyncFailFast())
	better := slices.MaxFunc(turns[3:], func(a, b Turns) int { return cmp.Compare(a.PerSecond(), b.PerSecond()) })
	return Comparison{turns[0], turns[1], turns[2], better, Median(ceilings), Median(batched)}
}

// Contests gives each of the named contenders its turn in each round. It returns the
// contests by contender.
func Contests(tb testing.TB, processes, rounds int, job Job, names ...string) map[string][]Contest {
	tb.Helper()
	q := Start(tb, 1)
	contests := map[string][]Contest{}
	for round := range rounds {
		for i := range names {
			job.Contender = names[(round+i)%len(names)]
			contests[job.Contender] = append(contests[job.Contender], q.Compete(tb, processes, job))
		}
	}
	return contests
}

// HandOffs are the median times from a release in one process to the lock in another, by
// contender. Each holds for long enough that the other one waits, and rests for long
// enough that it gets the lock.
func HandOffs(tb testing.TB, names ...string) map[string]time.Duration {
	tb.Helper()
	job := Job{Callers: 1, Hold: 5 * time.Millisecond, Rest: 2 * time.Millisecond, For: 500 * time.Millisecond}
	medians := map[string]time.Duration{}
	for name, contests := range Contests(tb, 2, 11, job, names...) {
		var all []time.Duration
		for _, c := range contests {
			all = append(all, c.HandOffs()...)
		}
		medians[name] = Median(all).Round(time.Microsecond)
	}
	return medians
}

package bench

import (
	"slices"
	"testing"
	"time"
)

// Turns are those of one contestant. Their figures are the medians.
type Turns []Turn

// Name is that of the contestant.
func (ts Turns) Name() string { return ts[0].Name }

// PerSecond is the number of cycles a second.
func (ts Turns) PerSecond() float64 { return MedianOf(ts, Turn.PerSecond) }

// Latency is the time within which that share of the cycles was done.
func (ts Turns) Latency(share float64) time.Duration {
	return MedianOf(ts, func(t Turn) time.Duration { return Percentile(t.Latencies, share) })
}

// Failed is the sum of the tries that failed.
func (ts Turns) Failed() (n int) {
	for _, t := range ts {
		n += t.Failed
	}
	return n
}

// Alternate measures each contestant once in each round, and starts each round with another one, so that
// a disturbance affects all alike. It returns the results by contestant, and then by round.
func Alternate[C, Result any](rounds int, all []C, measure func(c C, round int) Result) [][]Result {
	results := make([][]Result, len(all))
	for round := range rounds {
		for i := range all {
			next := (round + i) % len(all)
			results[next] = append(results[next], measure(all[next], round))
		}
	}
	return results
}

// WarmUp runs each contestant briefly, so that its connections are open before it is measured.
func WarmUp(tb testing.TB, callers int, all []Contestant) {
	tb.Helper()
	for _, c := range all {
		c.For(tb, callers, 200*time.Millisecond)
	}
}

// Rounds says how contestants take turns.
type Rounds struct {
	Callers, N int
	Turn       time.Duration
}

// Compare lets the contestants [Alternate], and returns the turns by library. Of contestants with the
// same name, only the fastest counts.
func (r Rounds) Compare(tb testing.TB, all ...Contestant) []Turns {
	tb.Helper()
	WarmUp(tb, r.Callers, all)
	var turns []Turns
	for _, ts := range Alternate(r.N, all, func(c Contestant, _ int) Turn { return c.For(tb, r.Callers, r.Turn) }) {
		turns = append(turns, ts)
	}
	return Fastest(turns)
}

// Fastest returns the fastest turns of each library, in the order in which the libraries appear.
func Fastest(all []Turns) (fastest []Turns) {
	for _, turns := range all {
		i := slices.IndexFunc(fastest, func(other Turns) bool { return other.Name() == turns.Name() })
		if i < 0 {
			fastest = append(fastest, turns)
		} else if turns.PerSecond() > fastest[i].PerSecond() {
			fastest[i] = turns
		}
	}
	return fastest
}

// HandOffs returns the median time from a release in one process to the acquisition in another, for each of
// the named [Contenders]. Each process holds the lock until the other one waits, and rests until that one has it.
func (q *Quorum) HandOffs(tb testing.TB, names ...string) []time.Duration {
	tb.Helper()
	const processes, rounds = 2, 11
	job := Job{Callers: 1, Hold: 5 * time.Millisecond, Rest: 2 * time.Millisecond, For: 500 * time.Millisecond}
	samples := Alternate(rounds, names, func(name string, _ int) []time.Duration {
		job.Contender = name
		return q.Compete(tb, processes, job).HandOffs()
	})
	var medians []time.Duration
	for _, took := range samples {
		medians = append(medians, Median(slices.Concat(took...)).Round(time.Microsecond))
	}
	return medians
}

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
}

// Compare gives each contestant its turn in each round, and starts each round with another one.
// It returns the turns by library. Of contestants with the same name, only the fastest counts.
func (r Rounds) Compare(tb testing.TB, all ...Contestant) []Turns {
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
	samples := make([][]time.Duration, len(names))
	for round := range rounds {
		for i := range names {
			next := (round + i) % len(names)
			job.Contender = names[next]
			samples[next] = append(samples[next], q.Compete(tb, processes, job).HandOffs()...)
		}
	}
	var medians []time.Duration
	for _, took := range samples {
		medians = append(medians, Median(took).Round(time.Microsecond))
	}
	return medians
}

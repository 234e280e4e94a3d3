package report

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/bench"
)

// A stress is a circumstance that is measured beside the best one.
type stress struct {
	name  string
	setUp bench.SetUp
	fault *bench.Fault
}

var stresses = []stress{
	{name: "One killed", fault: bench.Killed},
	{name: "One frozen", fault: bench.Frozen},
	{name: "One 200 ms away", setUp: bench.SetUp{Delay: 200 * time.Millisecond}},
	{name: "One 2 ms away", setUp: bench.SetUp{Delay: 2 * time.Millisecond}},
	{name: "TLS", setUp: bench.SetUp{TLS: true}},
}

// underStress compares with the one peer that can use a quorum.
func underStress(b *testing.B) (rows table) {
	for _, s := range stresses {
		alone, many := s.compare(b, 1), s.compare(b, 64)
		for i := range min(len(alone), len(many)) { // they differ only after a failure
			rows.add(s.name, "%.0f (%.0f)", alone[i].PerSecond(), many[i].PerSecond())
		}
	}
	return rows
}

// compare returns the turns of each library with its fastest settings.
func (s stress) compare(b *testing.B, callers int) []bench.Turns {
	var results []bench.Turns
	for i, contestant := range s.contestants() {
		b.Run(fmt.Sprint(s.name, ",", callers, ",", i), func(b *testing.B) {
			results = append(results, s.measure(b, callers, contestant))
		})
	}
	return bench.Fastest(results)
}

// A newContestant returns a contestant on the servers of q.
type newContestant func(q *bench.Quorum, tb testing.TB) bench.Contestant

func (s stress) contestants() []newContestant {
	byURI := func(q *bench.Quorum, _ testing.TB) bench.Contestant { return q.ByURI() }
	all := []newContestant{byURI, (*bench.Quorum).ThroughClient}
	modes := []bool{true}
	if s.fault == nil && s.setUp.Delay == 0 { // otherwise, each call would wait for the slow server
		modes = append(modes, false)
	}
	for _, pool := range bench.Pools {
		for _, failFast := range modes {
			all = append(all, func(q *bench.Quorum, _ testing.TB) bench.Contestant { return q.Redsync(pool, failFast) })
		}
	}
	return all
}

// measure runs one contestant on its own servers and clients. Its requests to a slow server can outlast
// a turn by many seconds, and would slow down the next contestant.
func (s stress) measure(b *testing.B, callers int, contestant newContestant) bench.Turns {
	s.setUp.Nodes = bench.Nodes
	q := s.setUp.Start(b, callers)
	c := contestant(q, b)
	if s.fault != nil {
		s.fault.Begin(q.Servers[0], b)
		defer s.fault.Repair(q.Servers[0], b)
	}
	turns := bench.Rounds{Callers: callers, N: 3, Turn: turn}.Compare(b, c)[0]
	checkFailures(b, turns)
	return turns
}

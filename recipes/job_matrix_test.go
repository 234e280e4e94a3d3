package recipes_test

// The job matrix checks jobs through faults, in fake time, with default settings and through the public API. In each
// cell, three callers with their own managers trigger one run, and an event strikes. Later, a fourth reads the status,
// and triggers the run again.
//
//	job_matrix_test.go        the lists, and how a cell is drawn from them; the rules refer to some entries by name
//	job_matrix_run_test.go    how a cell is played, and what it records
//	job_matrix_rules_test.go  what must hold for that record, and the exceptions

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

var (
	matrixCells = flag.Int("matrix.cells", 250, "number of cells in TestJobMatrix; the race detector runs a tenth")
	matrixSeed  = flag.Uint64("matrix.seed", 1, "selects the cells of TestJobMatrix")
)

// Every cell keeps every rule, in every run.
func TestJobMatrix(t *testing.T) {
	cells := *matrixCells
	if rig.RaceEnabled() {
		cells /= 10
	}
	for i := range cells {
		c := drawCell(rand.New(rand.NewPCG(*matrixSeed, uint64(i))))
		t.Run(fmt.Sprint(i, ",", c), func(t *testing.T) {
			t.Parallel()
			r := c.play(t)
			for _, rule := range matrixRules {
				if !rule.holds(r) {
					t.Errorf("broken rule: %s", rule.name)
				}
			}
			if t.Failed() { // the seed fixes neither the order of goroutines nor the library's random delays
				t.Logf("%v\nreplay: go test ./recipes -count 20 -failfast -run '^TestJobMatrix$/^%d,' "+
					"-matrix.seed %d -matrix.cells %d", r, i, *matrixSeed, *matrixCells)
			}
		})
	}
}

// A matrixCell is one entry of each list, and its timing.
type matrixCell struct {
	call   matrixCall
	nodes  matrixNodes
	work   matrixWork
	event  matrixEvent
	moment matrixMoment

	position float64          // selects one of the moment's instants, from 0 up to 1
	length   time.Duration    // of the event, if that is an outage
	delays   [3]time.Duration // of the first three calls
}

func (c matrixCell) String() string {
	return fmt.Sprintf("%v,%v,%s,%s,%s", c.call, c.nodes, c.work.name, c.event.name, c.moment.name)
}

func drawCell(rng *rand.Rand) matrixCell {
	c := matrixCell{
		call: oneOf(rng, matrixCalls), nodes: oneOf(rng, matrixNodeSets), work: oneOf(rng, matrixWorks),
		event: oneOf(rng, matrixEvents), moment: oneOf(rng, matrixMoments), position: rng.Float64(),
	}
	if rng.IntN(4) == 0 { // most round trips precede the work, and only a fault there can prevent the run
		c.moment = matrixMoments[0]
	}
	// Half of the outages are of about the length of the lock's TTL and the default wait, or shorter.
	c.length = 2*time.Second + upTo(rng, oneOf(rng, []time.Duration{16 * time.Second, 48 * time.Second}))
	// A rival follows the first caller closely, or comes during its work, or at any time up to just after that.
	for i := 1; i < len(c.delays); i++ {
		c.delays[i] = roundTrip + upTo(rng, oneOf(rng, []time.Duration{5 * roundTrip, time.Second, 15 * time.Second}))
	}
	return c
}

func oneOf[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// A matrixCall is how all callers trigger the run.
type matrixCall struct {
	method      string
	atLeastOnce bool
}

var matrixCalls = []matrixCall{
	{"Run", false}, {"Run", true},
	{"RunKey", false}, {"RunKey", true},
	{"RunAt", false}, {"RunAt", true},
	{"message", false}, {"message", true},
	{"Once", false},
}

func (c matrixCall) String() string {
	if c.atLeastOnce {
		return c.method + "-AtLeastOnce"
	}
	return c.method
}

func (c matrixCall) keepsStatus() bool { return c.method != "message" && c.method != "Once" }

func (c matrixCall) job(m *redlock.Manager) recipes.Job {
	j := recipes.Job{Manager: m, Name: "job", AtLeastOnce: c.atLeastOnce}
	switch c.method {
	case "Run", "RunKey":
		j.Period = day
	case "message":
		j.Name = "job:42"
	}
	return j
}

func (c matrixCall) trigger(ctx context.Context, m *redlock.Manager, scheduled time.Time, fn job) (bool, error) {
	switch c.method {
	case "Run":
		return c.job(m).Run(ctx, fn)
	case "RunKey":
		return c.job(m).RunKey(ctx, scheduled.Format(time.DateOnly), fn)
	case "RunAt":
		return c.job(m).RunAt(ctx, scheduled, fn)
	case "message":
		return c.job(m).RunKey(ctx, "42", fn)
	}
	return every(day, m).Run(ctx, fn)
}

// A matrixNodes is the servers, and how the managers reach them.
type matrixNodes struct {
	servers   int // 0 for a cluster
	onClients bool
}

var matrixNodeSets = []matrixNodes{{1, false}, {1, true}, {3, false}, {3, true}, {0, false}, {0, true}}

func (n matrixNodes) isCluster() bool { return n.servers == 0 }

func (n matrixNodes) String() string {
	name := map[int]string{0: "cluster", 1: "server", 3: "quorum"}[n.servers]
	if n.onClients {
		return name + "-client"
	}
	return name
}

// A matrixWork is the function of the job. first is set for its first call in the cell.
type matrixWork struct {
	name           string
	ignoresContext bool
	do             func(ctx context.Context, first bool) error
}

var matrixWorks = []matrixWork{
	{"short", true, func(context.Context, bool) error {
		faketime.Sleep(time.Second)
		return nil
	}},
	{"failing", true, func(_ context.Context, first bool) error {
		faketime.Sleep(time.Second)
		if first {
			return errJob
		}
		return nil
	}},
	{"long", false, func(ctx context.Context, _ bool) error { return work(12*time.Second)(ctx, nil) }},
}

// A matrixEvent is a fault. An outage lasts until its end is called.
type matrixEvent struct {
	name       string
	begin, end func(*matrixRun)
}

var matrixEvents = []matrixEvent{
	{"down", onServers((*fakeredis.Node).Kill), onServers((*fakeredis.Node).Start)},
	{"frozen", onServers((*fakeredis.Node).Pause), onServers((*fakeredis.Node).Resume)},
	{"empty", onServers((*fakeredis.Node).StartEmpty), nil},
	{"cut-off", onFirstPaths((*fakeredis.Path).Blackhole, true), onFirstPaths((*fakeredis.Path).Blackhole, false)},
	// Its packets are not lost, but delivered after the outage.
	{"cut-off-late", onFirstPaths((*fakeredis.Path).Stall, true), onFirstPaths((*fakeredis.Path).Stall, false)},
	{"canceled", func(r *matrixRun) { r.callers[0].cancel() }, nil},
	{"closed", func(r *matrixRun) { r.callers[0].m.Close(context.Background()) }, nil},
}

func onServers(fault func(*fakeredis.Node)) func(*matrixRun) {
	return func(r *matrixRun) { rig.Each(r.servers, fault) }
}

func onFirstPaths(fault func(*fakeredis.Path, bool), on bool) func(*matrixRun) {
	return func(r *matrixRun) {
		for _, server := range r.servers {
			fault(r.callers[0].host.Path(server), on)
		}
	}
}

// A matrixMoment is the period in which the event strikes, given the times of an undisturbed first call and its work.
// Outside its work, that call does nothing but round trips, one after another.
type matrixMoment struct {
	name        string
	followsWork bool // the period counts from the end of the first work, and not from the first call
	period      func(call, work interval) interval
}

var matrixMoments = []matrixMoment{
	{"before-work", false, func(_, work interval) interval { return interval{0, work.from} }},
	{"in-work", false, func(_, work interval) interval { return work }},
	{"after-work", true, func(call, work interval) interval { return interval{0, call.to - work.to} }},
	{"after-call", true, func(call, work interval) interval { return interval{call.to - work.to, 2 * time.Second} }},
}

// instant returns when the event strikes. Each round trip has two instants, one while its request is on the way, and
// one while its reply is.
func (c matrixCell) instant(call, work interval) time.Duration {
	const oneWay = roundTrip / 2
	period := c.moment.period(call, work)
	offset := time.Duration(c.position * float64(period.to-period.from))
	return period.from + offset.Truncate(oneWay) + oneWay/2
}

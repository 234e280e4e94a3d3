package nodes

import (
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// The guarantees that TestRecovery checks. Connections and dials are counted per server.
const (
	maxRecovery     = 2 * time.Second // after a new manager has acquired a lock
	maxOutage       = 5 * time.Second // that a renewed lock survives: half of the default TTL
	maxReadTime     = time.Second     // of the application while writes are paused
	maxInUse        = 5               // connections of the application's client, except for Pub/Sub
	maxDials        = 30              // per second during an event: one for each request of the load
	maxFailedDials  = 75              // per second; go-redis retries each of maxInUse, and its own, every 100ms
	maxSettledDials = 10              // per second after the recovery
)

// The durations of a scenario.
const (
	leadTime   = 2 * time.Second // before the event, so that it meets the first renewal
	downTime   = time.Second     // of a server that restarts
	pauseTime  = 3 * time.Second // of writes
	settleTime = time.Second     // after the recovery, in which dials are counted
)

// An event is a routine change of the servers or of the network.
type event struct {
	name    string
	options servers.Options
	prepare func(*testing.T, topology) // optional; runs before the managers start
	run     func(*testing.T, *scenario)
	outage  bool // no manager can lock for a while
}

var events = []event{
	{name: "restart", options: servers.Options{Durable: true}, outage: true, run: func(t *testing.T, s *scenario) {
		s.topology.master().Kill(t)
		time.Sleep(downTime)
		s.topology.master().Restart(t)
	}},
	{name: "failover", outage: true, run: func(t *testing.T, s *scenario) { s.topology.failover(t, s.network) }},
	{name: "scale-out", run: func(t *testing.T, s *scenario) {
		s.topology.scaleOut(t, func() { s.checkRecovery(t.Context()) })
	}},
	{
		name:    "scale-in",
		prepare: func(t *testing.T, top topology) { top.scaleOut(t, func() {}) },
		run:     func(t *testing.T, s *scenario) { s.topology.scaleIn(t) },
	},
	{name: "moved-name", outage: true, run: func(t *testing.T, s *scenario) { s.topology.moveName(t, s.network) }},
	{name: "silent-drop", run: func(_ *testing.T, s *scenario) { s.network.drop(dropSilently) }},
	{name: "reset", run: func(_ *testing.T, s *scenario) { s.network.drop(dropWithReset) }},
	{name: "paused-writes", outage: true, run: func(t *testing.T, s *scenario) {
		pauseWrites(t, s.topology.master(), pauseTime)
		s.checkReads(t.Context(), pauseTime)
	}},
}

// Every kind of node recovers from every routine event, under load and with default settings:
//
//   - If a new manager can acquire a lock, a running one can within two seconds.
//   - A manager uses few of the application's connections, and dials rarely.
//   - A renewed lock survives an outage of less than half its TTL.
//   - No lock has two holders.
//
// Each scenario runs on one server, or on both if REDLOCK_TEST_RECOVERY is "all".
func TestRecovery(t *testing.T) {
	t.Parallel()
	for _, top := range []struct {
		name       string
		start      func(*testing.T, servers.Kind, servers.Options) topology
		onRedis    []string // the events that run on Redis by default; the others run on Valkey
		needValkey string   // an event that Redis cannot reproduce
	}{
		{"cluster", startShardSet, []string{"scale-in", "reset", "paused-writes"}, "moved-name"},
		{"sentinel", startSentinelSet, []string{"restart", "failover", "scale-out", "silent-drop"}, ""},
		{"single", startReplicaSet, []string{"scale-in", "moved-name", "reset", "paused-writes"}, ""},
	} {
		for _, e := range events {
			kinds := []servers.Kind{servers.Valkey9}
			if os.Getenv("REDLOCK_TEST_RECOVERY") == "all" && e.name != top.needValkey {
				kinds = append(kinds, servers.Redis80)
			} else if slices.Contains(top.onRedis, e.name) {
				kinds = []servers.Kind{servers.Redis80}
			}
			for _, kind := range kinds {
				t.Run(top.name+"/"+e.name+"/"+kind.Name, func(t *testing.T) {
					t.Parallel()
					runScenario(t, top.start(t, kind, e.options), e)
				})
			}
		}
	}
}

// A scenario is all kinds of node of one topology, running at once.
type scenario struct {
	topology topology
	network  *network
	fleets   []*fleet
}

// A fleet is the processes of one kind. The idle one only renews its lock, so it sees no redirect
// or error until the event is complete.
type fleet struct {
	kind       nodeKind
	busy, idle *process
	reachable  time.Time // when a new manager last acquired a lock
}

func (f *fleet) processes() []*process { return []*process{f.busy, f.idle} }

func runScenario(t *testing.T, top topology, e event) {
	if e.prepare != nil {
		e.prepare(t, top)
	}
	s := startScenario(t, top)
	defer s.close()
	stopLoad := s.startLoad(t.Context())
	defer stopLoad()
	time.Sleep(leadTime)

	start := time.Now()
	e.run(t, s)
	leases := map[*process]time.Time{}
	for _, f := range s.fleets {
		for _, p := range f.processes() {
			leases[p] = p.held.Until()
		}
	}
	s.checkRecovery(t.Context())
	recovered := time.Now()
	time.Sleep(settleTime)

	for _, f := range s.fleets {
		outage := f.reachable.Sub(start)
		for _, p := range f.processes() {
			err := p.awaitRenewal(t.Context(), leases[p])
			if err != nil && e.outage && outage >= maxOutage {
				t.Logf("%s: the renewed lock did not survive an outage of %v: %v", p.name, outage, err)
			} else if err != nil {
				p.failf("the renewed lock was lost: %v", err)
			}
		}
	}
	stopLoad()
	for _, f := range s.fleets {
		for _, p := range f.processes() {
			t.Run(p.name, func(t *testing.T) {
				t.Logf("a new manager locked %v after the event began, and this one %v later (%v stalled)",
					f.reachable.Sub(start).Round(time.Millisecond), p.recovery.Round(time.Millisecond),
					p.stalled.Round(time.Millisecond))
				checkBudget(t, p, start, recovered)
				for _, failure := range slices.Compact(p.failures) {
					t.Error(failure)
				}
			})
		}
	}
}

func startScenario(t *testing.T, top topology) *scenario {
	s := &scenario{topology: top, network: new(network)}
	for _, kind := range top.kinds() {
		s.fleets = append(s.fleets, &fleet{
			kind: kind,
			busy: startProcess(t, kind.name+"/busy", kind, s.network),
			idle: startProcess(t, kind.name+"/idle", kind, s.network),
		})
	}
	return s
}

// close closes all managers at once, before the servers that the event has added stop.
func (s *scenario) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var closing sync.WaitGroup
	for _, f := range s.fleets {
		for _, p := range f.processes() {
			closing.Go(func() { p.manager.Close(ctx) })
		}
	}
	closing.Wait()
}

// startLoad puts the busy processes to work until stop is called.
func (s *scenario) startLoad(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var holders atomic.Int64
	var load sync.WaitGroup
	for _, f := range s.fleets {
		load.Go(func() { f.busy.work(ctx, &holders) })
	}
	return func() {
		cancel()
		load.Wait()
	}
}

// checkRecovery checks, for each kind, that the running managers can lock soon after a new one.
func (s *scenario) checkRecovery(ctx context.Context) {
	var checks sync.WaitGroup
	for _, f := range s.fleets {
		checks.Go(func() {
			err := awaitNewManager(ctx, f.kind, s.network)
			f.reachable = time.Now()
			for _, p := range f.processes() {
				if err != nil {
					p.failf("not even a new manager can lock: %v", err)
					continue
				}
				checks.Go(func() { p.checkRecovery(ctx) })
			}
		})
	}
	checks.Wait()
}

// checkReads checks for the duration d that the application can read through each of its clients.
func (s *scenario) checkReads(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var readers sync.WaitGroup
	for _, f := range s.fleets {
		if f.busy.client != nil {
			readers.Go(func() { f.busy.read(ctx) })
		}
	}
	<-ctx.Done()
	readers.Wait()
}

// checkBudget checks the connections of p, and its dials since the event and since the recovery.
func checkBudget(t *testing.T, p *process, start, recovered time.Time) {
	dials, failed := p.meter.peakDials(start)
	settled, _ := p.meter.peakDials(recovered)
	t.Logf("dials per second: %d, and %d after the recovery; %d failed", dials, settled, failed)
	if dials > maxDials || settled > maxSettledDials || failed > maxFailedDials {
		t.Errorf("too many dials per second: want at most %d, and %d after the recovery; %d failed",
			maxDials, maxSettledDials, maxFailedDials)
	}
	if p.client == nil {
		return
	}
	inUse := p.meter.peakInUse()
	t.Logf("connections in use: %d %v", len(inUse), inUse)
	if len(inUse) > maxInUse {
		t.Errorf("too many connections in use: want at most %d", maxInUse)
	}
}

//go:build full

package integration

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// An event is a routine change of the servers or of the network.
type event struct {
	name      string
	options   servers.Options
	movesKeys bool                       // to another master
	prepare   func(*testing.T, topology) // optional; runs before the managers start
	run       func(*testing.T, *scenario)
}

var events = []event{
	{name: "restart", options: servers.Options{Durable: true}, run: func(t *testing.T, s *scenario) {
		s.topology.master().Kill(t)
		time.Sleep(downTime)
		s.topology.master().Restart(t)
	}},
	{name: "failover", movesKeys: true, run: func(t *testing.T, s *scenario) { s.topology.failover(t, s.network) }},
	{name: "scale-out", movesKeys: true, run: func(t *testing.T, s *scenario) {
		s.topology.scaleOut(t, func() { s.checkRecovery(t.Context()) })
	}},
	{
		name:      "scale-in",
		movesKeys: true,
		prepare:   func(t *testing.T, top topology) { top.scaleOut(t, func() {}) },
		run:       func(t *testing.T, s *scenario) { s.topology.scaleIn(t) },
	},
	{name: "moved-name", run: func(t *testing.T, s *scenario) { s.topology.moveName(t, s.network) }},
	{name: "silent-drop", run: func(_ *testing.T, s *scenario) { s.network.drop(dropSilently) }},
	{name: "reset", run: func(_ *testing.T, s *scenario) { s.network.drop(dropWithReset) }},
	{name: "paused-writes", run: func(t *testing.T, s *scenario) {
		pauseWrites(t, s.topology.master(), longTTL)
		s.checkReads(t.Context())
		require.NoError(t, s.topology.master().Client.Do(t.Context(), "CLIENT", "UNPAUSE").Err())
	}},
}

// Every kind of node recovers from every routine event, under load and with the default timeouts:
//
//   - A new manager can acquire a lock, and so can a running one.
//   - A manager uses few of the application's connections.
//   - A renewed lock, reader or permit keeps its key, and is renewed again.
//   - No lock has two holders, no writer holds beside a reader, and no semaphore has too many holders.
//   - Contending locks, writers, readers and permits all get turns again.
//
// The tests of package redlock bound, in fake time, how long a recovery takes, and check that
// a lock with the default TTL outlasts it.
//
// With the race detector, a scenario with Sentinel needs about a quarter of a processor. With much
// less, new managers get no connection in time, and contenders get no turn. So the test runs alone,
// with at most two scenarios for each processor.
func TestRecovery(t *testing.T) {
	running := make(chan struct{}, 2*runtime.NumCPU())
	for _, top := range []struct {
		name    string
		start   func(*testing.T, servers.Kind, servers.Options) topology
		onRedis []string // the events that run on Redis; the others run on Valkey
	}{
		{"cluster", startShardSet, []string{"scale-in", "reset", "paused-writes"}},
		{"sentinel", startSentinelSet, []string{"restart", "failover", "scale-out", "silent-drop"}},
		{"single", startReplicaSet, []string{"scale-in", "moved-name", "reset", "paused-writes"}},
	} {
		for _, e := range events {
			kind := servers.Valkey9
			if slices.Contains(top.onRedis, e.name) {
				kind = servers.Redis80
			}
			t.Run(top.name+"/"+e.name+"/"+kind.Name, func(t *testing.T) {
				t.Parallel()
				running <- struct{}{}
				t.Cleanup(func() { <-running }) // after the servers have stopped
				runScenario(t, top.start(t, kind, e.options), e)
			})
		}
	}
}

// A scenario is all kinds of node of one topology, running at once.
type scenario struct {
	topology   topology
	network    *network
	fleets     []*fleet
	contention *contention
}

// A fleet is the services of one kind. The idle one only renews its locks, so it sees no redirect
// or error until the event is complete.
type fleet struct {
	kind       nodeKind
	busy, idle *service
}

func (f *fleet) services() []*service { return []*service{f.busy, f.idle} }

func runScenario(t *testing.T, top topology, e event) {
	if e.prepare != nil {
		e.prepare(t, top)
	}
	s := startScenario(t, top)
	defer s.close()
	stopLoad := s.startLoad(t.Context())
	defer stopLoad()
	lead := time.After(leadTime)
	s.awaitContention(t)
	<-lead

	e.run(t, s)
	leases := s.leases()
	s.checkRecovery(t.Context())
	s.awaitContention(t)
	for _, l := range leases {
		if err := l.awaitRenewal(t.Context()); err != nil {
			l.holder.failf("the %s was not renewed: %v", l.name, err)
		}
	}
	s.checkExclusion(t.Context())
	stopLoad()
	_, isCluster := top.(*shardSet)
	redirects := isCluster && e.movesKeys
	for _, f := range s.fleets {
		for _, p := range f.services() {
			t.Run(p.name, func(t *testing.T) {
				if p.client != nil {
					checkInUse(t, p.meter.peakInUse(), redirects)
				}
				for _, failure := range slices.Compact(p.failures) {
					t.Error(failure)
				}
			})
		}
	}
}

func startScenario(t *testing.T, top topology) *scenario {
	s := &scenario{topology: top, network: new(network), contention: newContention()}
	for _, kind := range top.kinds() {
		s.fleets = append(s.fleets, &fleet{
			kind: kind,
			busy: startService(t, kind.name+"/busy", kind, s.network),
			idle: startService(t, kind.name+"/idle", kind, s.network),
		})
	}
	return s
}

func (s *scenario) leases() (leases []lease) {
	for _, f := range s.fleets {
		for _, p := range f.services() {
			for _, h := range p.held {
				for _, lock := range h.locks {
					leases = append(leases, lease{p, h.name, lock, lock.Until()})
				}
			}
		}
	}
	return leases
}

// checkExclusion checks that every service still excludes others from what it holds.
func (s *scenario) checkExclusion(ctx context.Context) {
	var checks sync.WaitGroup
	for _, f := range s.fleets {
		for _, p := range f.services() {
			checks.Go(func() { p.checkExclusion(ctx) })
		}
	}
	checks.Wait()
}

// close closes all managers at once, before the servers that the event has added stop.
func (s *scenario) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var closing sync.WaitGroup
	for _, f := range s.fleets {
		for _, p := range f.services() {
			closing.Go(func() { p.manager.Close(ctx) })
		}
	}
	closing.Wait()
}

// startLoad puts the busy services to work until stop is called.
func (s *scenario) startLoad(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)

	var load sync.WaitGroup
	for _, f := range s.fleets {
		load.Go(func() { f.busy.work(ctx, s.contention) })
	}
	return func() {
		cancel()
		load.Wait()
	}
}

// checkRecovery checks, for each kind, that the running managers can acquire a lock once a new one can.
func (s *scenario) checkRecovery(ctx context.Context) {
	var checks sync.WaitGroup
	for _, f := range s.fleets {
		checks.Go(func() {
			err := awaitNewManager(ctx, f.kind, s.network)

			for _, p := range f.services() {
				if err != nil {
					p.failf("not even a new manager can lock: %v", err)
					continue
				}
				checks.Go(func() {
					if err := p.awaitLock(ctx); err != nil {
						p.failf("a new manager can lock, but this one cannot: %v", err)
					}
				})
			}
		})
	}
	checks.Wait()
}

// checkReads checks that the application can read through each of its clients.
func (s *scenario) checkReads(ctx context.Context) {
	var readers sync.WaitGroup
	for _, f := range s.fleets {
		if f.busy.client != nil {
			readers.Go(func() { f.busy.read(ctx) })
		}
	}

	readers.Wait()
}

// checkInUse checks how many connections of the application's client a manager has occupied on one
// server at the same time.
func checkInUse(t *testing.T, peak usage, redirects bool) {
	t.Helper()
	maxPipelines := 4 + 1 // one more may start if four have stalled
	if redirects {
		maxPipelines += 4 // those for the former master can arrive too
	}
	if n := len(peak.pipelines); n > maxPipelines {
		t.Errorf("%d connections had pipelines, for %q; want at most %d", n, peak.pipelines, maxPipelines)
	}
	// After a failure, the manager may probe all idle connections at once, and the server on two others.
	const maxProbes = redis.DefaultPipelinePoolSize + 2
	if n := len(peak.probes); n > maxProbes {
		t.Errorf("%d connections had probes, for %q; want at most %d", n, peak.probes, maxProbes)
	}
}

// The durations of a scenario.
const (
	renewInterval = 3 * time.Second // about that of the default TTL
	leadTime      = 2 * time.Second // before the event, so that it meets the first renewal
	downTime      = time.Second     // of a server that restarts
	pauseTime     = 3 * time.Second // of writes, at least
)

// awaitContention returns when each role has had another turn.
func (s *scenario) awaitContention(t *testing.T) {
	t.Helper()
	before := s.contention.countTurns()
	require.Eventually(t, func() error {
		now := s.contention.countTurns()
		for _, r := range roles {
			if now[r] == before[r] {
				return fmt.Errorf("no contending %s gets a turn", r.name)
			}
		}
		return nil
	})
}

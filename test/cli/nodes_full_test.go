//go:build unix && full

package cli_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// procedures are the uses of "Changing the nodes" in docs/operations.md.
var procedures = map[string]func(f *fleet){
	"from one server to three": func(f *fleet) {
		f.start(1)
		f.addNode()
		f.addNode()
	},
	"from Sentinel to three nodes": func(f *fleet) {
		f.startBehindSentinel()
		f.addNode()
		f.addNode()
	},
	"replacing a dead node": func(f *fleet) {
		f.start(3)
		f.nodes[2].Kill(f.T)
		f.addNode()
		f.deploy(slices.Delete(slices.Clone(f.nodes), 2, 3))
	},
}

// While an operator follows the manual, no call fails, no holders overlap, and no run of a job is repeated.
//
// These tests run alone, because their locks have a short TTL.
func TestNodes_Change(t *testing.T) {
	for name, procedure := range procedures {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, shortTTL)
			procedure(f)
			require.NoError(t, f.stop())
		})
	}
}

// Without the step that runs doctor and waits, the new list needs a node that is still quarantined.
func TestNodes_WithoutWaiting(t *testing.T) {
	for name, procedure := range procedures {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, restartGuard) // which outlasts the test
			f.skipsWaiting = true
			procedure(f)
			err := f.stop()
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, "quarantined until")
		})
	}
}

// Without the copies, two changes leave a job's mark on a minority, and its run is repeated.
func TestNodes_WithoutCopying(t *testing.T) {
	f := newFleet(t, shortTTL)
	f.skipsCopying = true
	procedures["from one server to three"](f)
	require.ErrorIs(t, f.stop(), errRepeatedRun)
}

// Behind Sentinel, a copy of the master becomes a replica again, and locking stops.
func TestNodes_CopyOfMaster(t *testing.T) {
	f := newFleet(t, shortTTL)
	f.copiesMaster = true
	f.startBehindSentinel()
	f.addNode()
	require.ErrorContains(t, f.stop(), "is a replica")
}

var errRepeatedRun = errors.New("a job has run twice")

const fleetSize = 3

// A fleet is the services that share a lock and a job, and their operator. The first failure stops all services.
type fleet struct {
	*testing.T
	bed                        *bed
	guard                      time.Duration
	skipsCopying, skipsWaiting bool
	copiesMaster               bool // behind Sentinel

	sentinels *servers.Sentinels // nil, or those of the first node
	nodes     []*servers.Server  // the deployed list
	services  [fleetSize]*service
	runs      []int // how often the job has run, for each of its keys
	occupied  atomic.Bool

	failed context.Context // its cause is the first failure of a service
	fail   context.CancelCauseFunc
}

// A service is a manager that keeps contending for the lock.
type service struct {
	*redlock.Manager
	acquisitions atomic.Int64
	stop         func()
}

func newFleet(t *testing.T, guard time.Duration) *fleet {
	f := &fleet{T: t, bed: newSerialBed(t, 0), guard: guard}
	f.failed, f.fail = context.WithCancelCause(context.Background())
	return f
}

// fleetServer has a backlog that lasts a little longer than a quarantine, as an hour does in production.
var fleetServer = servers.Options{Config: []string{
	"repl-diskless-sync no", fmt.Sprint("repl-backlog-ttl ", shortTTL.Seconds()+2),
}}

// configure writes the services' settings with a list of nodes to config.json, and returns them.
func (f *fleet) configure(nodes []*servers.Server) redlock.Config {
	var uris []string
	for _, s := range nodes {
		uris = append(uris, s.URI())
	}
	if f.sentinels != nil {
		uris[0] = "redis+sentinel://" + strings.Join(f.sentinels.Addrs(), ",") + "/locks?replicas=1"
	}
	text := fmt.Sprintf(`{"nodes": %q, "key_prefix": "lock:", "ttl": %q, "restart_guard": %q}`,
		strings.Join(uris, ","), shortTTL, f.guard)
	f.bed.write("config.json", text)
	var cfg redlock.Config
	require.NoError(f, cfg.UnmarshalJSON([]byte(text)))
	return cfg
}

// start deploys the services on n new nodes.
func (f *fleet) start(n int) {
	f.nodes = servers.StartN(f.T, servers.Installed, n, fleetServer)
	f.startServices()
}

// startBehindSentinel deploys the services on a new master with two replicas, as the manual advises.
func (f *fleet) startBehindSentinel() {
	f.sentinels = servers.StartSentinels(f.T, servers.Installed, servers.SentinelOptions{
		Masters: []string{"locks"}, Replicas: 2, Master: fleetServer,
	})
	f.nodes = []*servers.Server{f.sentinels.Groups[0].Master(f.T)}
	f.startServices()
}

func (f *fleet) startServices() {
	cfg := f.configure(f.nodes)
	f.bed.runAdmit("redlock admit --yes --config config.json")
	for i := range f.services {
		f.services[i] = f.startService(cfg)
	}
	f.Cleanup(func() { _ = f.stop() })
	f.triggerJobs()
}

// addNode follows the steps of the manual.
func (f *fleet) addNode() {
	added := servers.Start(f.T, servers.Installed, fleetServer)
	if !f.skipsCopying {
		f.copyTo(added)
	}
	f.triggerJobs() // a run whose mark the copy lacks
	nodes := append(slices.Clone(f.nodes), added)
	if !f.skipsWaiting {
		f.configure(nodes)
		doctor := f.bed.start("redlock doctor --config config.json")
		if !f.copiesMaster { // the test's Sentinels are so quick that doctor may find a replica
			doctor.expect("quarantined until")
		}
		doctor.status() // which is a failure if the list needs the new node
		time.Sleep(f.guard)
	}
	if f.copiesMaster {
		awaitInfo(f.T, added.Client, "role:slave")
	}
	f.deploy(nodes)
	if f.failed.Err() == nil {
		awaitInfo(f.T, added.Client, "repl_backlog_active:0") // which must not start another quarantine
		f.triggerJobs()
	}
}

// copyTo copies the first node. Any Sentinels have the time to see the copy.
func (f *fleet) copyTo(added *servers.Server) {
	if f.sentinels == nil {
		added.CopyFrom(f.T, f.nodes[0])
		return
	}
	group := f.sentinels.Groups[0]
	source := group.Servers[1] // a replica
	if f.copiesMaster {
		source = f.nodes[0]
	}
	added.Follow(f.T, source)
	group.AwaitRefresh(f.T)
	added.Promote(f.T)
}

// deploy replaces one service after the other, and then waits for the longest TTL.
func (f *fleet) deploy(nodes []*servers.Server) {
	f.nodes = nodes
	for i, old := range f.services {
		old.stop()
		f.services[i] = f.startService(f.configure(nodes))
		f.triggerJobs()
	}
	select {
	case <-time.After(shortTTL):
	case <-f.failed.Done():
	}
	f.triggerJobs()
}

// startService starts a service, whose first call needs a quorum at once.
func (f *fleet) startService(cfg redlock.Config) *service {
	m, err := redlock.New(cfg)
	require.NoError(f, err)
	if _, err := m.TryLock(f.failed, "startup:"+rand.Text()); err != nil {
		f.fail(err)
	}
	s := &service{Manager: m}
	running, stop := context.WithCancel(f.failed)
	var caller sync.WaitGroup
	s.stop = func() {
		stop()
		caller.Wait()
		_ = m.Close(context.Background()) // which reports the dead node
	}
	caller.Go(func() {
		for running.Err() == nil {
			ctx, cancel := context.WithTimeout(f.failed, require.Deadline)
			if err := m.Do(ctx, "orders", f.work); err != nil {
				f.fail(err)
			}
			cancel()
			s.acquisitions.Add(1)
		}
	})
	return s
}

func (f *fleet) work(context.Context, *redlock.Lock) error {
	if f.occupied.Swap(true) {
		return errors.New("two holders")
	}
	defer f.occupied.Store(false)
	time.Sleep(10 * time.Millisecond)
	return nil
}

// triggerJobs waits until every service has had the lock again. Then each triggers a new run of the job, and all
// earlier ones.
func (f *fleet) triggerJobs() {
	f.runs = append(f.runs, 0)
	for _, s := range f.services {
		before := s.acquisitions.Load()
		require.Eventually(f, func() error {
			if s.acquisitions.Load() == before && f.failed.Err() == nil {
				return errors.New("a service does not get the lock")
			}
			return nil
		})
		for key := range f.runs {
			f.trigger(s, key)
		}
	}
}

func (f *fleet) trigger(s *service, key int) {
	job := recipes.Job{Manager: s.Manager, Name: "report"}
	ran, err := job.RunKey(f.failed, fmt.Sprint(key), func(context.Context, *redlock.Lock) error { return nil })
	if ran {
		f.runs[key]++
	}
	switch {
	case err != nil:
		f.fail(err)
	case f.runs[key] == 0:
		f.fail(errors.New("a job has not run"))
	case f.runs[key] > 1:
		f.fail(errRepeatedRun)
	}
}

// stop stops the services, and returns the first failure.
func (f *fleet) stop() error {
	for _, s := range f.services {
		s.stop()
	}
	return context.Cause(f.failed)
}

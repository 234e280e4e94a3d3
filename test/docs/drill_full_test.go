//go:build full

package docs_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Each deployment of examples/deploy passes doctor, and resumes locking after the crash of a master and of all its
// servers, before and after a change of both passwords. There are never two holders.
//
// The test runs alone, because the managers have their default timeouts.
func TestDeploy_Drill(t *testing.T) {
	command := buildCommand(t)
	for _, l := range []layout{quorumLayout, sentinelLayout, clusterLayout} {
		for _, kind := range aclKinds() {
			t.Run(l.folder+"/"+kind.Name, func(t *testing.T) {
				t.Parallel()
				d := &drill{deployment: newDeployment(t, kind, l)}
				if l == clusterLayout { // a lost release blocks for a whole TTL; TestCluster_Advice has the shipped times
					d.edit("redis.conf", "cluster-node-timeout 15000", "cluster-node-timeout 5000")
					d.edit("redlock.yaml", "ttl: 60s", "ttl: 20s")
				}
				d.start()
				d.awaitHealthy()
				d.requireRefused("", "")
				d.deployServices()
				require.Equal(t, "the problems that doctor finds", d.doctor(command), "")

				d.crashMaster()
				require.NoError(t, d.crashAll())
				d.changePasswords()
				d.crashMaster()
				require.NoError(t, d.crashAll())
				d.requireRefused("default", adminPassword)
				d.requireRefused("locker", lockerPassword)
			})
		}
	}
}

// drillTag starts all resources, so that the master that crashes in a cluster is theirs.
const drillTag = "{drill}"

// A drill is a deployment with services that contend for one resource.
type drill struct {
	*deployment
	services []*service

	mu      sync.Mutex
	holders []holder // of the resource, among them all valid ones; guarded by mu
	fence   uint64   // the highest so far; guarded by mu
}

type holder struct {
	*redlock.Lock
	reads bool
}

// A service acquires the contended resource in a loop.
type service struct {
	*redlock.Manager
	turns atomic.Int64
	stop  func()
}

// deployServices replaces the services with two fenced writers and a reader that have the current redlock.yaml.
func (d *drill) deployServices() {
	old := d.services
	d.services = []*service{
		d.startService(redlock.WithFence()), d.startService(redlock.WithFence()), d.startService(redlock.WithShared()),
	}
	d.awaitLocking()
	for _, s := range old {
		s.stop()
	}
}

func (d *drill) startService(kind redlock.LockOption) *service {
	s := &service{Manager: d.connect()}
	ctx, cancel := context.WithCancel(d.t.Context())
	var running sync.WaitGroup
	s.stop = func() {
		cancel()
		running.Wait()
		_ = s.Close(context.Background())
	}
	d.t.Cleanup(s.stop)
	work := func(_ context.Context, lock *redlock.Lock) error {
		d.enter(holder{Lock: lock, reads: lock.Fence() == 0})
		time.Sleep(100 * time.Millisecond)
		return nil
	}
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			if s.Do(ctx, drillTag+"contended", work, kind) == nil { // awaitLocking checks for progress
				s.turns.Add(1)
			}
		}
	})
	return s
}

// enter checks a new holder of the contended resource against the earlier ones.
func (d *drill) enter(h holder) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.holders = slices.DeleteFunc(d.holders, func(other holder) bool { return !other.Valid() })
	if !h.Valid() {
		return
	}
	if slices.ContainsFunc(d.holders, func(other holder) bool { return !h.reads || !other.reads }) {
		d.t.Errorf("two holders: %v beside %v", h, d.holders)
	}
	if !h.reads && h.Fence() <= d.fence {
		d.t.Errorf("Fence = %d, want more than %d", h.Fence(), d.fence)
	}
	d.holders = append(d.holders, h)
	d.fence = max(d.fence, h.Fence())
}

// awaitLocking returns when each service has had a turn that began after the call.
func (d *drill) awaitLocking() {
	d.t.Helper()
	for i, s := range d.services {
		want := s.turns.Load() + 2
		d.await(func() error {
			if s.turns.Load() < want {
				return fmt.Errorf("service %d gets no turn", i)
			}
			return nil
		})
	}
}

// crashMaster requires that locking resumes without a master, and then restarts it.
func (d *drill) crashMaster() {
	d.t.Helper()
	held := d.hold()
	d.awaitHealthy() // both replicas have the locks then; a cluster promises nothing if it elects one without them
	master := d.masterOf(drillTag)
	master.Kill(d.t)
	d.awaitLocking()
	master.Restart(d.t)
	d.awaitHealthy()
	require.NoError(d.t, d.challenge(held))
}

// crashAll requires that locking resumes after all servers have crashed and restarted. It returns an error if that has
// cost a lock its guarantees.
func (d *drill) crashAll() error {
	d.t.Helper()
	held := d.hold()
	d.restartAll()
	d.awaitLocking()
	d.awaitHealthy()
	return d.challenge(held)
}

// hold returns a fenced lock and a reader on new resources. Unless the restart guard limits their TTL, they outlast
// the drill without a renewal, which would notice or repair a loss.
func (d *deployment) hold() (held []*redlock.Lock) {
	d.t.Helper()
	lasting := redlock.WithTTL(time.Hour)
	if d.layout == sentinelLayout {
		lasting = redlock.WithAutoRenew()
	}
	m := d.connect()
	for _, kind := range []redlock.LockOption{redlock.WithFence(), redlock.WithShared()} {
		lock, err := m.Lock(d.t.Context(), drillTag+rand.Text(), kind, lasting, redlock.WithWait(recoveryTime))
		require.NoError(d.t, err)
		held = append(held, lock)
	}
	return held
}

var errGone = errors.New("gone")

// challenge returns an error if a rival gets a lock that is still valid, or if a quorum no longer lists it. It releases
// the locks.
func (d *deployment) challenge(held []*redlock.Lock) error {
	d.t.Helper()
	ctx, rival := d.t.Context(), d.connect()
	defer rival.Close(ctx)
	var errs []error
	for _, lock := range held {
		var listing redlock.Listing
		d.await(func() (err error) {
			listing, err = rival.List(ctx, lock.Resource())
			return err
		})
		if d.layout == quorumLayout && len(listing.Locks) != 1 {
			errs = append(errs, fmt.Errorf("%v is %w", lock, errGone))
		}
		d.await(func() error {
			_, err := rival.TryLock(ctx, lock.Resource())
			if err == nil && lock.Valid() {
				errs = append(errs, fmt.Errorf("two holders of %v", lock))
			}
			if errors.Is(err, redlock.ErrTaken) {
				return nil
			}
			return err
		})
		_ = lock.Unlock(ctx) // it may have ended
	}
	return errors.Join(errs...)
}

// changePasswords follows both procedures of "Changing a password" in docs/operations.md, in their order.
func (d *drill) changePasswords() {
	oldPasswords := strings.NewReplacer("<secret", "<"+lockerPassword, "<admin-secret", "<"+adminPassword)
	steps := passwordStep.FindAllString(section(d.t, "docs/operations.md", "Changing a password").Text, -1)
	require.Equal(d.t, "the steps of both procedures", len(steps), 3+4)
	for _, step := range steps {
		if strings.Contains(step, "**Deploy it** to every process") {
			d.edit("redlock.yaml", lockerPassword, "new-secret")
			d.deployServices()
		}
		for _, command := range pages.Spans(step) {
			if !strings.Contains(command, "requirepass") { // the files have none
				d.administer(oldPasswords.Replace(command))
			}
		}
		d.awaitLocking()
	}
	for _, s := range d.servers {
		s.UsePassword("new-admin-secret")
	}
	d.awaitHealthy()
}

// passwordStep matches an item of a numbered list.
var passwordStep = regexp.MustCompile(`(?m)^\d\. .*(\n   .*)*`)

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// burst has n callers acquire and release distinct resources at once. It returns their errors.
func (q *quorum) burst(t *testing.T, m *redlock.Manager, n int) []error {
	errs := make([]error, n)
	start := make(chan struct{})
	var callers sync.WaitGroup
	for i := range n {
		resource := q.resource(t)
		callers.Go(func() {
			<-start
			lock, err := m.TryLock(t.Context(), resource)
			if err == nil {
				err = lock.Unlock(t.Context())
			}
			errs[i] = err
		})
	}
	close(start)
	callers.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

func wantNoErrors(t *testing.T, errs []error) {
	t.Helper()
	if len(errs) > 0 {
		t.Fatalf("%d callers failed, the first with: %v", len(errs), errs[0])
	}
}

// A burst of 20,000 calls succeeds on cold and on warm connections. The test is not
// parallel because it would starve the others.
func TestDefaults_Burst(t *testing.T) {
	q := own(t, 3, servers.Options{})
	nodes, err := redlock.ParseNodes(q.uris("redis", "db=0"))
	must(t, err)
	m := openDefault(t, nodes, 0)
	wantNoErrors(t, q.burst(t, m, 20_000))
	wantNoErrors(t, q.burst(t, m, 20_000))
}

// Concurrent writes share a WAIT, so a distant replica does not serialize the callers.
func TestReplicas_SharedWait(t *testing.T) {
	t.Parallel()
	const callers = 256
	q, _ := withDistantReplicas(t, 3*time.Millisecond)
	m := openDefault(t, q.nodes[:1], 0)
	eventually(t, func() error { return errors.Join(q.burst(t, m, 1)...) })
	wantNoErrors(t, q.burst(t, m, callers))
	if n := q.proxies[0].Count("WAIT"); n == 0 || n > callers/2 {
		t.Errorf("%d WAIT commands for %d callers, want 1 to %d", n, callers, callers/2)
	}
}

// With a dead replica, acquires fail with that cause and leave no backlog on the master.
func TestReplicas_Dead(t *testing.T) {
	t.Parallel()
	const callers = 256
	q, replicas := withDistantReplicas(t, 3*time.Millisecond)
	m := openDefault(t, q.nodes[:1], 0)
	eventually(t, func() error { return errors.Join(q.burst(t, m, 1)...) })
	replicas[0].Kill(t)
	errs := q.burst(t, m, callers)
	if len(errs) != callers {
		t.Fatalf("%d of %d callers failed, want all", len(errs), callers)
	}
	for _, err := range errs {
		if !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), "replica") {
			t.Fatalf("got %v, want ErrNoQuorum that names the replicas", err)
		}
	}
	must(t, m.Ping(t.Context())) // it would time out behind a backlog
	eventually(t, func() error {
		n, err := q.servers[0].Client.DBSize(t.Context()).Result()
		if n > 0 {
			return fmt.Errorf("%d keys are left", n)
		}
		return err
	})
	stats, err := q.servers[0].Client.Info(t.Context(), "stats").Result()
	must(t, err)
	if !strings.Contains(stats, "expired_keys:0\r") {
		t.Error("the keys of failed acquires expired instead of being released")
	}
}

package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// behaviors are the guarantees that hold on every deployment. They share servers, so
// the name of each resource must contain t.Name().
var behaviors = map[string]func(*testing.T, deployment){
	"Exclusion":      testExclusion,
	"Contention":     testContention,
	"Concurrency":    testConcurrency,
	"Waiting":        testWaiting,
	"Order":          func(t *testing.T, d deployment) { testOrder(t, d) },
	"PermitOrder":    func(t *testing.T, d deployment) { testOrder(t, d, redlock.WithPermits(1)) },
	"Shared":         testShared,
	"Renewal":        testRenewal,
	"Fencing":        testFencing,
	"Replicas":       testReplicas,
	"Resume":         testResume,
	"Inspect":        testInspect,
	"List":           testList,
	"IsLocked":       testIsLocked,
	"NoExpiry":       testNoExpiry,
	"ForceUnlockAll": testForceUnlockAll,
	"Braces":         testBraces,
	"Close":          testClose,

	"RecipeElection":  testElection,
	"RecipeOnce":      testOnce,
	"RecipeStatus":    testStatus,
	"RecipeGroup":     testGroup,
	"RecipeSemaphore": testSemaphore,
}

// A held lock excludes other managers until it is released.
func testExclusion(t *testing.T, d deployment) {
	lock := acquire(t, d.open(t), t.Name())
	rival := d.open(t)
	require.NoError(t, rival.Ping(t.Context()))
	requirelock.Taken(t, rival, t.Name())
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, cycle(t.Context(), rival, t.Name()))
}

// Contending managers never overlap, and none of their calls fails.
func testContention(t *testing.T, d deployment) {
	var section criticalSection
	var workers sync.WaitGroup
	for _, m := range []*redlock.Manager{d.open(t), d.open(t), d.open(t)} {
		workers.Go(func() {
			for range 5 {
				if err := m.Do(t.Context(), t.Name(), section.run, redlock.WithWait(require.Deadline)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	require.Equal(t, "calls of the function", section.entries.Load(), 15)
}

// Concurrent calls for different resources, which may be batched, each get their own result.
func testConcurrency(t *testing.T, d deployment) {
	holder := d.open(t)
	m := d.open(t)
	want := make([]error, 48)
	for i := 0; i < len(want); i += 3 {
		acquire(t, holder, fmt.Sprint(t.Name(), i))
		want[i] = redlock.ErrTaken
	}
	var callers sync.WaitGroup
	for i := range want {
		callers.Go(func() {
			if err := cycle(t.Context(), m, fmt.Sprint(t.Name(), i)); !errors.Is(err, want[i]) {
				t.Errorf("resource %d: error = %v, want %v", i, err, want[i])
			}
		})
	}
	callers.Wait()
}

// A release wakes a waiter that does not poll. One manager can wait on several shards at once.
func testWaiting(t *testing.T, d deployment) {
	holder := d.open(t)
	waiter := d.open(t)
	results := map[*redlock.Lock]<-chan error{}
	for _, tag := range shardTags {
		lock := acquire(t, holder, tag+t.Name())
		results[lock] = startWaiter(t, waiter, lock.Resource())
	}
	for lock, result := range results {
		require.NoError(t, lock.Unlock(t.Context()))
		require.NoError(t, require.Receive(t, "the waiter", result))
	}
}

// Waiting managers appear in Inspect, and are served in the order of their arrival.
func testOrder(t *testing.T, d deployment, opts ...redlock.LockOption) {
	// A waiter that is slow to subscribe or to respond is passed over by design.
	settle := 5 * time.Millisecond
	require.Eventually(t, func() error {
		settle *= 4
		arrived, served := serveWaiters(t, d, settle, opts...)
		if !slices.Equal(served, arrived) {
			return fmt.Errorf("served %q, want %q", served, arrived)
		}
		return nil
	})
}

// serveWaiters lets three managers wait for a lock, which it releases when they have been in the
// queue for the time settle.
func serveWaiters(
	t *testing.T, d deployment, settle time.Duration, opts ...redlock.LockOption,
) (arrived, served []string) {
	t.Helper()
	holder, resource := d.open(t), newResource(t)
	lock := acquire(t, holder, resource, opts...)
	turns := make(chan string, 3)
	results := make(chan error, cap(turns))
	for i := range cap(turns) {
		cfg := d.config(t)
		cfg.Owner = fmt.Sprint("waiter-", i)
		arrived = append(arrived, cfg.Owner)
		m := openConfig(t, patient(cfg))
		// One node offers a permit, and passes over a waiter that is still connecting to it.
		require.NoError(t, m.Ping(t.Context()))
		go func() {
			results <- m.Do(t.Context(), resource, func(context.Context, *redlock.Lock) error {
				turns <- cfg.Owner
				return nil
			}, opts...)
		}()
		require.Eventually(t, func() error {
			if state, err := holder.Inspect(t.Context(), resource); !slices.Equal(state.Waiters, arrived) {
				return fmt.Errorf("Inspect = %v, %v; want the waiters %q", state, err, arrived)
			}
			return nil
		})
	}
	time.Sleep(settle)
	require.NoError(t, lock.Unlock(t.Context()))
	for range arrived {
		require.NoError(t, require.Receive(t, "Do", results))
		served = append(served, require.Receive(t, "the function of Do", turns))
	}
	return arrived, served
}

// shardTags hash to slots 3300, 7365 and 15495, one on each shard of a new cluster.
var shardTags = []string{"{b}", "{c}", "{a}"}

// Automatic renewal extends the lock both locally and on the servers.
func testRenewal(t *testing.T, d deployment) {
	cfg := d.config(t)
	cfg.RenewInterval = 50 * time.Millisecond
	m := openConfig(t, patient(cfg))
	lock := acquire(t, m, t.Name(), redlock.WithAutoRenew())
	want := time.Now().Add(longTTL + cfg.RenewInterval)
	initial := lock.Until()
	require.Eventually(t, func() error {
		start := time.Now()
		state, err := m.Inspect(t.Context(), t.Name())
		require.NoError(t, err)
		if start.Add(state.Remaining).Before(want) || !lock.Until().After(initial) {
			return errors.New("the lock was not renewed")
		}
		return nil
	})
	require.NoError(t, lock.Unlock(t.Context()))
}

// Fencing tokens increase from one holder to the next.
func testFencing(t *testing.T, d deployment) {
	var previous uint64
	for _, m := range slices.Repeat([]*redlock.Manager{d.open(t), d.open(t)}, 3) {
		lock := acquire(t, m, t.Name(), redlock.WithFence())
		if lock.Fence() <= previous {
			t.Fatalf("fencing token %d follows %d", lock.Fence(), previous)
		}
		previous = lock.Fence()
		require.NoError(t, lock.Unlock(t.Context()))
	}
}

// A node votes if and only if enough replicas acknowledge the write.
func testReplicas(t *testing.T, d deployment) {
	m := open(t, d.withReplicas(t, 1)...)
	for _, tag := range shardTags {
		lock := acquire(t, m, tag+t.Name(), redlock.WithFence())
		require.NoError(t, lock.Extend(t.Context(), 2*longTTL))
		require.Between(t, "Remaining", lock.Remaining(), longTTL, 2*longTTL)
		require.NoError(t, lock.Unlock(t.Context()))
	}
	m = openDefault(t, d.withReplicas(t, 2)...)
	require.NoError(t, retryNoQuorum(t, m.Ping))
	require.ErrorIs(t, cycle(t.Context(), m, t.Name(), redlock.WithTTL(shortTTL)), redlock.ErrNoQuorum)
}

// Another manager resumes a detached lock, but only with its token.
func testResume(t *testing.T, d deployment) {
	lock := acquire(t, d.open(t), t.Name(), redlock.WithFence())
	require.NoError(t, lock.Detach())
	m := d.open(t)
	_, err := m.Resume(t.Context(), t.Name(), rand.Text())
	require.ErrorIs(t, err, redlock.ErrNotHeld)
	resumed, err := m.Resume(t.Context(), t.Name(), lock.Token())
	require.NoError(t, err)
	if resumed.Fence() != lock.Fence() {
		t.Errorf("fencing token = %d, want %d", resumed.Fence(), lock.Fence())
	}
	require.NoError(t, resumed.Unlock(t.Context()))
	requirelock.Locked(t, m, t.Name(), false)
}

// Inspect reports the holder, with one entry per node. A cluster is one node.
func testInspect(t *testing.T, d deployment) {
	cfg := d.config(t)
	cfg.Owner = "worker"
	lock := acquire(t, openConfig(t, patient(cfg)), t.Name(), redlock.WithFence())
	state, err := d.open(t).Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	sameHolder := state.Token == lock.Token() && state.Owner == cfg.Owner && state.Fence == lock.Fence()
	if !state.Locked || !sameHolder || state.Remaining <= 0 || len(state.Nodes) != len(cfg.Nodes) {
		t.Errorf("Inspect = %+v, want the state of %v", state, lock)
	}
}

// List finds the locks with a prefix on all shards, with their holder and waiters.
func testList(t *testing.T, d deployment) {
	cfg := d.config(t)
	cfg.Owner = "worker"
	holder := openConfig(t, patient(cfg))
	require.NoError(t, holder.Ping(t.Context()))
	prefix := t.Name() + ":"
	var locks []*redlock.Lock
	for _, tag := range slices.Sorted(slices.Values(shardTags)) {
		locks = append(locks, acquire(t, holder, prefix+tag))
	}
	acquire(t, holder, t.Name())
	m := d.open(t)
	describes := func(got redlock.ListedLock, lock *redlock.Lock) bool {
		return got.Resource == lock.Resource() && got.Owner == cfg.Owner && got.Nodes == len(cfg.Nodes) && got.Remaining > 0
	}
	awaitListing := func(waiting int) {
		t.Helper()
		require.Eventually(t, func() error {
			listing, err := m.List(t.Context(), prefix)
			complete := err == nil && len(listing.Failed) == 0
			if !complete || !slices.EqualFunc(listing.Locks, locks, describes) || listing.Locks[0].Waiting != waiting {
				return fmt.Errorf("List = %+v, %v; want %v and %d waiting", listing, err, locks, waiting)
			}
			return nil
		})
	}
	awaitListing(0) // the waiter's attempt could take a node that the holder's has not reached yet
	waiter := startWaiter(t, m, locks[0].Resource())
	awaitListing(1)
	require.NoError(t, locks[0].Unlock(t.Context()))
	require.NoError(t, require.Receive(t, "the waiter", waiter))
}

// IsLocked and IsHeld reflect the latest write.
func testIsLocked(t *testing.T, d deployment) {
	m := d.open(t)
	observer := d.open(t)
	lock := acquire(t, m, t.Name())
	requirelock.Locked(t, observer, t.Name(), true)
	if held, err := lock.IsHeld(t.Context()); !held {
		t.Errorf("IsHeld = false, %v", err)
	}
	require.NoError(t, lock.Unlock(t.Context()))
	requirelock.Locked(t, observer, t.Name(), false)
}

// A lock without expiry has no TTL on the servers.
func testNoExpiry(t *testing.T, d deployment) {
	m := d.open(t)
	lock, err := m.TryLock(t.Context(), t.Name(), redlock.WithNoExpiry())
	require.NoError(t, err)
	state, err := m.Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	if state.Remaining >= 0 {
		t.Errorf("the lock expires in %v", state.Remaining)
	}
	require.NoError(t, lock.Unlock(t.Context()))
	requirelock.Locked(t, m, t.Name(), false)
}

// ForceUnlockAll releases the locks with a prefix on all shards, and no others.
func testForceUnlockAll(t *testing.T, d deployment) {
	holder := d.open(t)
	require.NoError(t, holder.Ping(t.Context()))
	prefix := t.Name() + ":"
	for _, tag := range shardTags {
		require.NoError(t, acquire(t, holder, prefix+tag).Detach())
	}
	acquire(t, holder, t.Name())
	m := d.open(t)
	if n, err := m.ForceUnlockAll(t.Context(), prefix); n != len(shardTags) || err != nil {
		t.Fatalf("ForceUnlockAll = %d, %v; want %d", n, err, len(shardTags))
	}
	for _, tag := range shardTags {
		requirelock.Locked(t, m, prefix+tag, false)
	}
	requirelock.Locked(t, m, t.Name(), true)
}

// Fencing and notifications work whether or not the braces in a name form a hash tag.
func testBraces(t *testing.T, d deployment) {
	holder := d.open(t)
	waiter := d.open(t)
	for _, format := range []string{"%s", "{%s}", "{}%s", "{%s", "%s}", "}%s{", "{{%s}}", "{}{%s}", "{\xff}{%s}"} {
		lock := acquire(t, holder, fmt.Sprintf(format, t.Name()), redlock.WithFence())
		result := startWaiter(t, waiter, lock.Resource())
		require.NoError(t, lock.Unlock(t.Context()))
		require.NoError(t, require.Receive(t, "the waiter for "+format, result))
	}
}

// Close releases the held locks and leaves the application's clients open.
func testClose(t *testing.T, d deployment) {
	cfg := d.config(t)
	m := openConfig(t, patient(cfg))
	acquire(t, m, t.Name())
	closeManager(t, m)
	requirelock.Locked(t, openConfig(t, patient(cfg)), t.Name(), false)
}

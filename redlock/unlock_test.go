package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Unlock reports whether the lock was held, released, lost or expired, and deletes only its own keys.
func TestUnlock_Result(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "one gone")
		r.Nodes[0].FlushAll()
		r.MustUnlock(lock) // a minority without the key is no error
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrReleased, redlock.ErrNotHeld)
		rig.Each(r.Nodes, (*fakeredis.Node).Resume)

		lock = r.MustLock(r.Manager, "stolen")
		rig.Each(r.Nodes[:3], func(node *fakeredis.Node) { node.Set("stolen", "thief", 0) })
		err := lock.Unlock(t.Context())
		synctest.Wait()
		require.Equal(t, "GET stolen on node 0", r.Nodes[0].Get("stolen"), "thief")
		require.Equal(t, "EXISTS stolen on node 4", r.Nodes[4].Exists("stolen"), false)
		require.ErrorIs(t, err, redlock.ErrLost, redlock.ErrNotHeld)

		lock = r.MustLock(r.Manager, "expired")
		faketime.Advance(time.Until(lock.Until()))
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrExpired, redlock.ErrNotHeld)
	})
}

// An Unlock that fails without a quorum ends the lock and can be retried.
func TestUnlock_RetryAfterNoQuorum(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{TTL: time.Minute}, map[string]func(*fakeredis.Node){
		"paused":       (*fakeredis.Node).Pause,
		"replies lost": func(node *fakeredis.Node) { node.DropReplies(true) },
		"killed":       (*fakeredis.Node).Kill,
	}, func(t *testing.T, r *rig.Rig, fault func(*fakeredis.Node)) {
		lock := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes[:2], fault)
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		require.Equal(t, "Valid", lock.Valid(), false)
		r.ClearFaults(0)
		r.ClearFaults(1)
		faketime.Advance(5 * time.Second)
		r.MustUnlock(lock)
		r.RequireKeys("a", 0)
	})
}

// Unlock releases the lock although its context is canceled, and then waits for at most NodeTimeout.
func TestUnlock_CanceledContext(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rig.ShortTimeout, func(t *testing.T, r *rig.Rig) {
		ended := rig.CanceledContext(t)
		require.NoError(t, r.MustLock(r.Manager, "a").Unlock(ended))
		synctest.Wait()
		r.RequireKeys("a", 0)
		lock := r.MustLock(r.Manager, "b")
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		require.ErrorIs(t, lock.Unlock(ended), redlock.ErrNoQuorum, context.Canceled)
		require.Equal(t, "elapsed time", time.Since(start), 250*time.Millisecond)
	})
}

// With a NodeTimeout, Unlock ignores a context that is done already. It waits that long for the replies to its
// release, and as long again for those to the request that wakes the next waiter. A context that ends during the call
// limits both waits.
func TestUnlock_SilentHandoff(t *testing.T) {
	t.Parallel()
	type scenario struct{ deadline, want time.Duration }
	rig.ForEachCase(t, 3, redlock.Config{NodeTimeout: time.Second}, map[string]scenario{
		"done already": {0, 2 * time.Second},
		"ends later":   {300 * time.Millisecond, 550 * time.Millisecond},
	}, func(t *testing.T, r *rig.Rig, s scenario) {
		first := r.MustLock(r.NewManager(redlock.Config{}), "a")
		won := r.LockAsync(r.Manager, "a")
		faketime.Advance(time.Second)
		r.MustUnlock(first)
		lock := <-won
		r.MustExtend(lock, time.Minute) // repairs a node on which the attempt came before the release
		r.RequireKeys("a", 3)
		r.Nodes[0].Do("DEL", "a") // so that the silent node would decide the release
		r.Nodes[1].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			return fakeredis.Action{Drop: strings.Contains(strings.Join(c.Args, " "), ":queue:")}
		})
		r.Nodes[2].Pause()
		start := time.Now()
		require.NoError(t, lock.Unlock(rig.WithTimeout(t, s.deadline)))
		require.Between(t, "elapsed time", time.Since(start), s.want, s.want+time.Millisecond)
	})
}

// Unlock succeeds if its context is canceled while the replies of prompt nodes are on their way.
func TestUnlock_CanceledInFlight(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]redlock.Config{
		"default": {}, "NodeTimeout": {NodeTimeout: time.Minute},
	}, func(t *testing.T, r *rig.Rig, cfg redlock.Config) {
		lock := r.MustLock(r.NewManager(cfg), "a")
		r.SetRoundTrip(rig.RTT)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(rig.RTT/4, cancel)
		require.NoError(t, lock.Unlock(ctx))
		require.ErrorIs(t, ctx.Err(), context.Canceled)
		synctest.Wait()
		r.RequireKeys("a", 0)
	})
}

// Unlock ends the lock before it sends a request. Concurrent calls wait for its result, and only one
// succeeds.
func TestUnlock_Concurrent(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		lock := r.MustLock(r.Manager, "a")
		ended := make(chan error, 5)
		for range 5 {
			go func() { ended <- lock.Unlock(t.Context()) }()
		}
		synctest.Wait()
		requirelock.Ended(t, lock, redlock.ErrReleased)
		require.Equal(t, "calls that returned before the nodes replied", len(ended), 0)
		r.RequireKeys("a", 3)
		succeeded := 0
		for range 5 {
			if err := <-ended; err == nil {
				succeeded++
			} else if !errors.Is(err, redlock.ErrReleased) {
				t.Errorf("Unlock = %v, want nil or ErrReleased", err)
			}
		}
		require.Equal(t, "successful calls of Unlock", succeeded, 1)
	})
}

// Unlock also reaches a node that did not reply to the acquire.
func TestUnlock_SilentNode(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{100 * time.Millisecond, 3 * time.Second} { // its connection lives, or not
		t.Run(pause.String(), func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				r.Nodes[2].Pause()
				lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Minute))
				faketime.Advance(pause)
				r.MustUnlock(lock)
				r.Nodes[2].Resume()
				faketime.Advance(rig.CleanupTime)
				r.RequireKeys("a", 0)
			})
		})
	}
}

// Unlock ends with its deadline, or with the short wait that a release always gets, however long NodeTimeout is.
func TestUnlock_LongNodeTimeout(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{NodeTimeout: 5 * time.Second}, map[string][]redlock.LockOption{
		"plain": nil, "token": {rig.JobToken},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		lock := r.MustLock(r.Manager, "a", opts...)
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		for deadline, want := range map[time.Duration]time.Duration{200: 250, 400: 400} {
			start := time.Now()
			err := lock.Unlock(rig.WithTimeout(t, deadline*time.Millisecond))
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.Between(t, "elapsed time", time.Since(start), 0, (want+1)*time.Millisecond)
		}
	})
}

// Unlock returns within 250ms of its context's deadline.
func TestUnlock_Deadline(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		l := r.MustLock(r.Manager, "a")
		r.Nodes[0].Pause()
		s := time.Now()
		err := l.Unlock(rig.WithTimeout(t, 100*time.Millisecond))
		require.Between(t, "elapsed time", time.Since(s), 0, 350*time.Millisecond)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
	})
}

// Unlock ends with its context even if it has to wait for room behind thousands of others.
func TestUnlock_Crowd(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		locks := make([]*redlock.Lock, 5000)
		for i := range locks {
			locks[i] = r.MustLock(r.Manager, fmt.Sprint("job", i))
		}
		r.Nodes[0].Pause()
		start := time.Now()
		ctx := rig.WithTimeout(t, 200*time.Millisecond)
		var callers sync.WaitGroup
		errs := make([]error, len(locks))
		for i, lock := range locks {
			callers.Go(func() { errs[i] = lock.Unlock(ctx) })
		}
		callers.Wait()
		require.Between(t, "elapsed time", time.Since(start), 0, 450*time.Millisecond)
		for _, err := range errs {
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
		}
	})
}

// Unlock cancels the lock's own context, and then waits only briefly, even with a long NodeTimeout.
func TestUnlock_OwnContext(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{NodeTimeout: 5 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[0].Pause()
		start := time.Now()
		require.ErrorIs(t, lock.Unlock(lock.Context(rig.WithTimeout(t, time.Second))), redlock.ErrNoQuorum, context.Canceled)
		require.Between(t, "duration of Unlock", time.Since(start), 0, time.Second)
	})
}

// takeTurns has 16 goroutines of m loop on "a" until ctx is done, and counts their turns.
func takeTurns(ctx context.Context, m *redlock.Manager, callers *sync.WaitGroup) (turns *atomic.Int64) {
	turns = new(atomic.Int64)
	for range 16 {
		callers.Go(func() {
			for m.Do(ctx, "a", rig.NoWork) == nil {
				turns.Add(1)
			}
		})
	}
	return turns
}

// distantRoundTrip is that of the tests that count round trips.
const distantRoundTrip = 20 * time.Millisecond

// A release shares its round trip with the acquire of the next caller, so a turn on a busy key takes one.
func TestUnlock_BusyKey(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		rig.OnBothTransports(t, nodes, func(t *testing.T, r *rig.Rig) {
			const roundTrips = 210
			r.SetRoundTrip(distantRoundTrip)
			var callers sync.WaitGroup
			defer callers.Wait()
			turns := takeTurns(rig.WithTimeout(t, 2*time.Second+roundTrips*distantRoundTrip), r.Manager, &callers)
			faketime.Sleep(time.Second)
			turns.Store(0)
			faketime.Sleep(roundTrips * distantRoundTrip)
			rig.RequireAtLeast(t, "turns", turns.Load(), roundTrips/1.05)
		})
	}
}

// Two processes that both keep a key busy share its turns.
func TestUnlock_BusyProcesses(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		rig.OnBothTransports(t, nodes, func(t *testing.T, r *rig.Rig) {
			r.SetRoundTrip(distantRoundTrip)
			var callers sync.WaitGroup
			ctx := rig.WithTimeout(t, 15*time.Second)
			first := takeTurns(ctx, r.Manager, &callers)
			faketime.Sleep(time.Second)
			first.Store(0)
			second := takeTurns(ctx, r.NewManager(r.Config), &callers)
			callers.Wait()
			require.Between(t, "the first one's percent", 100*first.Load()/(first.Load()+second.Load()), 40, 59)
		})
	}
}

// A release waits for only a millisecond if the caller that was to follow it gives up, and without one not at all.
func TestUnlock_FollowerGivesUp(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(distantRoundTrip)
		delayOf := func(lock *redlock.Lock) time.Duration {
			start := time.Now()
			require.NoError(t, lock.Unlock(t.Context()))
			return time.Since(start) - distantRoundTrip
		}
		require.Equal(t, "the delay without a follower", delayOf(r.MustLock(r.Manager, "a")), 0)

		lock := r.MustLock(r.Manager, "a")
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- r.Do(slowContext{ctx}, "a", rig.NoWork) }()
		synctest.Wait()
		cancel()
		require.Between(t, "the delay", delayOf(lock), time.Millisecond, 2*time.Millisecond)
		require.ErrorIs(t, <-ended, context.Canceled)
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// rarePolling makes a waiter that gets no notification poll at most once a minute.
var rarePolling = redlock.Config{RetryDelayMin: time.Minute, RetryDelayMax: time.Minute}

// settleWaiters lets a new waiter make an attempt, subscribe and make another.
func settleWaiters() { faketime.Advance(50 * rig.RTT) }

// A waiter in another process acquires a released lock within two round trips.
func TestWait_Notified(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 5, rarePolling, map[string]func(*fakeredis.Node){
		"healthy": func(*fakeredis.Node) {}, "a dead minority": (*fakeredis.Node).Kill,
		"a silent minority": (*fakeredis.Node).Pause,
	}, func(t *testing.T, r *rig.Rig, fault func(*fakeredis.Node)) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(time.Hour))
		rig.Each(r.Nodes[:2], fault)
		won := r.LockAsync(r.Manager, "a")
		faketime.Advance(10 * time.Second)
		begun := time.Now()
		_ = held.Unlock(t.Context())
		require.Receive(t, "the waiter's lock", won)
		require.Between(t, "elapsed time", time.Since(begun), 0, 2*rig.RTT)
	})
}

// Without notifications, a waiter acquires a released lock at its next poll.
func TestWait_NoNotifications(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"every message is lost": func(node *fakeredis.Node) { node.SetMute(true) },
		"SUBSCRIBE denied":      func(node *fakeredis.Node) { node.Deny("subscribe") },
		"PUBLISH denied":        func(node *fakeredis.Node) { node.Deny("publish") },
	}, func(t *testing.T, r *rig.Rig, fault func(*fakeredis.Node)) {
		rig.Each(r.Nodes, fault)
		held := r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(time.Hour))
		won := r.LockAsync(r.Manager, "a")
		faketime.Advance(10 * time.Second)
		begun := time.Now()
		_ = held.Unlock(t.Context())
		require.Receive(t, "the waiter's lock", won)
		require.Between(t, "elapsed time", time.Since(begun), 0, 1300*time.Millisecond)
	})
}

// A waiter acquires the lock of a crashed holder when its TTL ends.
func TestWait_HolderCrashed(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.Set("a", "somebody who is gone", 5*time.Second) })
		begun := time.Now()
		<-r.LockAsync(r.Manager, "a")
		require.Between(t, "elapsed time", time.Since(begun), 4900*time.Millisecond, 5300*time.Millisecond)
	})
}

// A thousand waiters of one manager cost the nodes what one does.
func TestWait_ManyCallers(t *testing.T) {
	t.Parallel()
	ask := func(waiters int) (load int) {
		rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
			r.SetRoundTrip(rig.RTT)
			r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(time.Hour))
			faketime.Advance(10 * rig.RTT) // until every node has it
			before := r.CommandCount()
			var calls sync.WaitGroup
			ctx, cancel := context.WithCancel(t.Context())
			for range waiters {
				calls.Go(func() { _, _ = r.Lock(ctx, "a") })
			}
			faketime.Advance(10 * time.Second)
			load = r.CommandCount() - before
			cancel()
			calls.Wait()
		})
		return load
	}
	// Jitter spreads either count from 40 to 49, so their means are compared.
	const runs = 6
	var one, many int
	for range runs {
		one += ask(1)
		many += ask(1000)
	}
	one, many = one/runs, many/runs
	rig.RequireAtLeast(t, "commands for one waiter", one, 1)
	require.Between(t, "commands for 1000 waiters", many, 1, one+5)
}

// The callers of one manager are served in FIFO order, one round trip apart.
func TestWait_LocalOrder(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.Manager, "a")
		order := make(chan int, 20)
		for i := range cap(order) {
			go func() {
				lock, err := r.Lock(t.Context(), "a")
				order <- i
				if err != nil {
					t.Errorf("Lock = %v, want a lock", err)
					return
				}
				_ = lock.Unlock(t.Context())
			}()
			synctest.Wait()
		}
		begun := time.Now()
		_ = held.Unlock(t.Context())
		for want := range cap(order) {
			if got := <-order; got != want {
				t.Fatalf("caller %d has it before caller %d", got, want)
			}
		}
		require.Between(t, "elapsed time", time.Since(begun), 0, 22*rig.RTT)
	})
}

// Callers that may not subscribe take turns promptly although other processes are subscribed.
func TestWait_SubscribeDenied(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for i, node := range r.Nodes {
			other := r.NewClient(redis.Options{Addr: rig.NodeAddress(i)}).Subscribe(t.Context(), "redlock:released:0:a")
			defer func() { _ = other.Close() }()
			synctest.Wait()
			node.Deny("subscribe")
		}
		begun := time.Now()
		var callers sync.WaitGroup
		for range 6 {
			callers.Go(func() {
				lock, err := r.Lock(t.Context(), "a", redlock.WithTTL(time.Minute))
				if err != nil {
					t.Errorf("Lock = %v, want a lock", err)
					return
				}
				if err := lock.Unlock(t.Context()); err != nil {
					t.Errorf("Unlock = %v, want nil", err)
				}
			})
		}
		callers.Wait()
		require.Between(t, "elapsed time", time.Since(begun), 0, 2*time.Second)
	})
}

// Many callers of one process do not starve another process.
func TestWait_NoStarvation(t *testing.T) {
	t.Parallel()
	t.Run("equal callers", func(t *testing.T) { longLine(t, 8) })
	t.Run("one with WithAttempts", func(t *testing.T) { longLine(t, 30, redlock.WithAttempts(1e6)) })
}

// longLine has 20 callers of one process contend with one caller of another, which must get at least
// 1/part of the turns. One of the 20 uses the options.
func longLine(t *testing.T, part int32, opts ...redlock.LockOption) {
	t.Helper()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		ctx := rig.WithTimeout(t, 400*time.Millisecond)
		other := r.NewManager(redlock.Config{})
		var turns, others atomic.Int32
		var calls sync.WaitGroup
		for i, m := range append(slices.Repeat([]*redlock.Manager{r.Manager}, 20), other) {
			own := opts
			if i > 0 {
				own = nil
			}
			calls.Go(func() {
				for {
					lock, err := m.Lock(ctx, "a", own...)
					if err != nil {
						return
					}
					turns.Add(1)
					if m == other {
						others.Add(1)
					}
					faketime.Sleep(time.Millisecond)
					_ = lock.Unlock(t.Context())
				}
			})
		}
		calls.Wait()
		rig.RequireAtLeast(t, "turns", turns.Load(), 2*part)
		rig.RequireAtLeast(t, "turns of the other process", others.Load(), turns.Load()/part)
	})
}

// holdWithWaiters returns a lock with two waiters: a caller of the same manager, until giveUp is
// called, and another process, whose lock arrives on other.
func holdWithWaiters(r *rig.Rig) (lock *redlock.Lock, giveUp func(), other <-chan *redlock.Lock) {
	r.SetRoundTrip(rig.RTT)
	first := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
	second := r.LockAsync(r.Manager, "a", redlock.WithTTL(time.Hour))
	settleWaiters()
	ctx, giveUp := context.WithCancel(r.T.Context())
	go func() { _, _ = r.Lock(ctx, "a") }()
	other = r.LockAsync(r.NewManager(rarePolling), "a")
	settleWaiters()
	r.MustUnlock(first) // the process learns that another one waits
	lock = <-second
	settleWaiters()
	return lock, giveUp, other
}

// A caller that gives up at its turn leaves the lock to another process.
func TestWait_CanceledAtTurn(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		lock, giveUp, other := holdWithWaiters(r)
		go func() { _ = lock.Unlock(t.Context()) }()
		faketime.Sleep(rig.RTT / 2)
		giveUp()
		begun := time.Now()
		r.MustUnlock(<-other)
		require.Between(t, "elapsed time", time.Since(begun), 0, time.Second)
	})
}

// Twenty managers that start at the same moment find a winner within a few round trips.
func TestWait_SimultaneousManagers(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for range 19 {
			r.NewManager(redlock.Config{})
		}
		for _, m := range r.Managers {
			require.NoError(t, m.Ping(t.Context()))
		}
		for _, node := range r.Nodes {
			node.SetDelay(rig.RTT/4, rig.RTT/4)
			node.SetJitter(rig.RTT / 2)
		}
		trips := make([]float64, max(*rounds, 10)) // fewer have no median to speak of
		for round := range trips {
			ctx, cancel := context.WithCancel(t.Context())
			begun := time.Now()
			var calls sync.WaitGroup
			for _, m := range r.Managers {
				calls.Go(func() {
					if lock, err := m.Lock(ctx, fmt.Sprint("round ", round)); err == nil {
						trips[round] = float64(time.Since(begun)) / float64(rig.RTT)
						cancel()
						_ = lock.Unlock(t.Context())
					}
				})
			}
			calls.Wait()
			cancel()
			rig.RequireAtLeast(t, fmt.Sprint("round trips to the winner of round ", round), trips[round], 0.5)
		}
		slices.Sort(trips)
		median, p99 := trips[len(trips)/2], trips[len(trips)*99/100]
		t.Logf("%.1f round trips at the median, %.1f at p99, %.1f at most", median, p99, trips[len(trips)-1])
		require.Between(t, "round trips at the median", median, 0, 5)
		require.Between(t, "round trips at p99", p99, 0, 15)
	})
}

// No release is missed between an attempt and the subscription. The holder unlocks at each of the
// waiter's messages in turn.
func TestWait_NoMissedRelease(t *testing.T) {
	t.Parallel()
	asleep := false
	for k := 1; !asleep; k++ {
		rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
			other := r.NewManager(redlock.Config{})
			r.Connect()
			before := r.MustLock(other, "before", redlock.WithTTL(time.Hour))
			opened := r.LockAsync(r.Manager, "before") // its subscription connection stays for the next
			settleWaiters()
			_ = before.Unlock(t.Context())
			require.Receive(t, "the waiter's lock", opened)
			held := r.MustLock(other, "a", redlock.WithTTL(time.Hour))
			r.SetRoundTrip(rig.RTT)
			reached := make(chan struct{})
			r.Net.OnMessage(func(message int) {
				if message == k {
					close(reached)
				}
			})
			won := r.LockAsync(r.Manager, "a")
			select {
			case <-reached:
			case <-time.After(time.Second):
				asleep = true // before there was a message k
			}
			begun := time.Now()
			require.NoError(t, held.Unlock(t.Context()))
			require.Receive(t, "the waiter's lock", won)
			// Joining the queue, the attempt of the first waiter, the subscription, and the attempt that wins.
			require.Between(t, fmt.Sprint("handoff time after a release at message ", k), time.Since(begun), 0, 4*rig.RTT)
		})
	}
}

// The waiters of a manager share one Pub/Sub connection, which stays for 30s after the last one.
func TestWait_SharedSubscription(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		waitBehindKey(r, r.Manager, time.Second) // the connection of the first wait does not stay
		faketime.Advance(time.Second)
		other := r.NewManager(redlock.Config{})
		one, two := r.MustLock(other, "1", redlock.WithTTL(time.Hour)), r.MustLock(other, "2", redlock.WithTTL(time.Hour))
		first, second := r.LockAsync(r.Manager, "1"), r.LockAsync(r.Manager, "2")
		settleWaiters()
		waiting := len(r.Nodes[0].Conns()) // one of each manager, and that of the waiters
		r.MustUnlock(one)
		r.MustUnlock(two)
		r.MustUnlock(<-first)
		r.MustUnlock(<-second)
		faketime.Advance(time.Second) // for which the manager expects its callers to return
		faketime.Advance(25 * time.Second)
		stays := len(r.Nodes[0].Conns())
		faketime.Advance(6 * time.Second)
		require.Equal(t, "connections while waiting", waiting, 3)
		require.Equal(t, "connections after 26s", stays, 3)
		require.Equal(t, "connections after 32s", len(r.Nodes[0].Conns()), 2)
		require.Equal(t, "subscribers", r.Nodes[0].Subscribers("redlock:released:0:1"), 0)
	})
}

// A caller that gives up does not consume the notification of the caller ahead of it.
func TestWait_CanceledBehind(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		lock := r.MustLock(r.NewManager(rarePolling), "a")
		won := r.LockAsync(r.Manager, "a")
		settleWaiters()
		ctx, cancel := context.WithCancel(t.Context())
		behind := make(chan error)
		go func() {
			_, err := r.Lock(ctx, "a")
			behind <- err
		}()
		settleWaiters()
		r.Nodes[0].Kill()
		r.Nodes[1].OnCommand(rig.When("EVAL", fakeredis.Action{Delay: 20 * time.Millisecond}))
		start := time.Now()
		go func() {
			if err := lock.Unlock(t.Context()); err != nil {
				t.Errorf("Unlock = %v, want nil", err)
			}
		}()
		faketime.Advance(10 * time.Millisecond) // one of two nodes has published the release
		cancel()
		<-behind
		r.MustUnlock(<-won)
		require.Between(t, "elapsed time", time.Since(start), 0, time.Second)
	})
}

// The next caller acquires an expired lock at once, however often it was handed on before.
func TestWait_LocalHolderExpires(t *testing.T) {
	t.Parallel()
	for last := range 8 {
		rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
			for i := range r.Nodes { // another process waits
				other := r.NewClient(redis.Options{Addr: rig.NodeAddress(i)}).Subscribe(t.Context(), "redlock:released:0:a")
				defer func() { _ = other.Close() }()
				synctest.Wait()
			}
			var callers sync.WaitGroup
			start := time.Now()
			for i := range last + 2 {
				callers.Go(func() {
					lock, err := r.Lock(t.Context(), "a", redlock.WithTTL(2*time.Second))
					if err != nil {
						t.Errorf("Lock = %v, want a lock", err)
						return
					}
					faketime.Sleep(time.Millisecond)
					if i == last {
						return
					}
					if err := lock.Unlock(t.Context()); err != nil {
						t.Errorf("Unlock = %v, want nil", err)
					}
				})
				synctest.Wait()
			}
			callers.Wait()
			// The limit includes the yields to the other process.
			what := fmt.Sprintf("elapsed time if caller %d does not unlock", last)
			require.Between(t, what, time.Since(start), 0, 2700*time.Millisecond)
		})
	}
}

// A lock that no local caller will acquire goes to another process.
func TestWait_NoLocalSuccessor(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		lock, giveUp, other := holdWithWaiters(r)
		go func() { _, _ = r.Lock(t.Context(), "a", redlock.WithAttempts(1)) }()
		faketime.Sleep(rig.RTT / 4) // its attempt is in flight
		giveUp()
		faketime.Sleep(rig.RTT / 2)
		start := time.Now()
		go func() {
			if err := lock.Unlock(t.Context()); err != nil {
				t.Errorf("Unlock = %v, want nil", err)
			}
		}()
		r.MustUnlock(<-other)
		require.Between(t, "elapsed time", time.Since(start), 0, time.Second)
	})
}

// burst calls Do from n goroutines, each of which holds "a" for a while, and returns their errors.
func burst(r *rig.Rig, n int, hold time.Duration, opts ...redlock.LockOption) []error {
	errs := make([]error, n)
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() {
			ran := false
			errs[i] = r.Do(r.T.Context(), "a", func(context.Context, *redlock.Lock) error {
				ran = true
				faketime.Sleep(hold)
				return nil
			}, opts...)
			if errs[i] == nil && !ran {
				r.T.Error("Do = nil without calling its function")
			}
		})
	}
	callers.Wait()
	return errs
}

// On healthy nodes, a wait that runs out reports ErrTaken, whatever the lock is doing at that moment.
func TestWait_LimitReportsTaken(t *testing.T) {
	t.Parallel()
	for _, permits := range [][]redlock.LockOption{nil, {redlock.WithPermits(2)}} {
		for wait := 200 * time.Millisecond; wait < 208*time.Millisecond; wait += time.Millisecond {
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				r.SetRoundTrip(rig.RTT)
				errs := slices.DeleteFunc(burst(r, 100, 5*time.Millisecond, append(permits, redlock.WithWait(wait))...),
					func(err error) bool { return err == nil })
				wrong := slices.IndexFunc(errs, func(err error) bool {
					return !errors.Is(err, redlock.ErrTaken) || errors.Is(err, redlock.ErrNoQuorum)
				})
				if len(errs) == 0 || wrong >= 0 {
					t.Errorf("WithWait(%v): errors = %v, want some, all of them ErrTaken", wait, errs[max(wrong, 0):])
				}
			})
		}
	}
}

// A call waits as long as its attempts and delays imply, however often it is woken, and no longer.
func TestWait_AttemptsDuration(t *testing.T) {
	t.Parallel()
	const delay = 300 * time.Millisecond
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*rig.Rig){
		"first": func(*rig.Rig) {},
		"woken": func(r *rig.Rig) {
			for i := range 50 {
				time.AfterFunc(time.Duration(i+1)*10*time.Millisecond, func() {
					rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Do("PUBLISH", "redlock:released:0:a", "") })
				})
			}
		},
		"behind a process": func(r *rig.Rig) { enqueue(r, 1) },
		"behind a caller":  func(r *rig.Rig) { go func() { _, _ = r.Lock(r.T.Context(), "a") }(); settleWaiters() },
		"without a queue":  refusals["keys"],
	}, func(t *testing.T, r *rig.Rig, prepare func(*rig.Rig)) {
		r.SetRoundTrip(rig.RTT)
		r.Connect()
		r.MustLock(r.NewManager(rarePolling), "a", redlock.WithTTL(time.Hour))
		prepare(r)
		for _, attempts := range []int{4, 2, 1} {
			start := time.Now()
			_, err := r.Lock(t.Context(), "a",
				redlock.WithAttempts(attempts), redlock.WithBackoff(func(int) time.Duration { return delay }))
			want := time.Duration(attempts-1) * delay
			require.ErrorIs(t, err, redlock.ErrTaken)
			require.Between(t, fmt.Sprintf("duration of %d attempts", attempts), time.Since(start), want, want+5*rig.RTT)
		}
	})
}

// Callers with an attempt limit wait in line like any other.
func TestWait_AttemptsBurst(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		require.NoError(t, errors.Join(burst(r, 100, 5*time.Millisecond, redlock.WithAttempts(32))...))
		require.Between(t, "requests for 100 turns", r.CommandCount(), 100, 250)
	})
}

// The patience for an outage starts with the outage, not with the call.
func TestWait_LateOutage(t *testing.T) {
	t.Parallel()
	quick := redlock.Config{RetryDelayMin: 10 * time.Millisecond, RetryDelayMax: 10 * time.Millisecond}
	for outage, want := range map[time.Duration]error{900 * time.Millisecond: nil, 5 * time.Second: redlock.ErrNoQuorum} {
		rig.Bubble(t, 3, quick, func(t *testing.T, r *rig.Rig) {
			r.MustLock(r.NewManager(redlock.Config{}), "a", redlock.WithTTL(10*time.Second))
			time.AfterFunc(3*time.Second, func() { rig.Each(r.Nodes, (*fakeredis.Node).Kill) })
			time.AfterFunc(3*time.Second+outage, func() { rig.Each(r.Nodes, (*fakeredis.Node).Start) })
			for _, err := range burst(r, 3, 0) {
				if !errors.Is(err, want) {
					t.Errorf("an outage of %v: got %v, want %v", outage, err, want)
				}
			}
			faketime.Advance(10 * time.Second)
		})
	}
}

// Lock sends its request even if the manager believes that it holds the resource.
func TestWait_StaleLocalHolder(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*rig.Rig){
		"forced":  func(r *rig.Rig) { require.NoError(t, r.NewManager(redlock.Config{}).ForceUnlock(r.T.Context(), "a")) },
		"expired": func(r *rig.Rig) { r.Net.AdvanceClocks(2 * time.Hour) },
	}, func(t *testing.T, r *rig.Rig, remove func(*rig.Rig)) {
		long := redlock.WithTTL(time.Hour)
		stale := r.MustLock(r.Manager, "a", long)
		remove(r)
		_, err := r.Lock(t.Context(), "a", long, redlock.WithWait(time.Millisecond))
		require.NoError(t, err)
		require.Equal(t, "stale.Valid", stale.Valid(), false)
		waiting := r.LockAsync(r.Manager, "a", long, redlock.WithWait(2*time.Second))
		settleWaiters()
		remove(r)
		require.Receive(t, "the waiter's lock", waiting)
	})
}

// A caller's long backoff does not hold up the callers behind it.
func TestWait_LongBackoff(t *testing.T) {
	t.Parallel()
	failures := map[string]struct{ command, reply string }{
		"loading": {"*", "LOADING Redis is loading the dataset in memory"},
		"full":    {"set", "OOM command not allowed"},
	}
	for name, failure := range failures {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				rig.Each(r.Nodes, func(n *fakeredis.Node) { n.FailWith(failure.command, failure.reply) })
				go func() {
					_ = r.Do(t.Context(), "a", rig.NoWork, redlock.WithBackoff(func(int) time.Duration { return time.Hour }))
				}()
				faketime.Advance(200 * time.Millisecond)
				rig.Each(r.Nodes, func(n *fakeredis.Node) { n.FailWith(failure.command, "") })
				require.NoError(t, r.Do(t.Context(), "a", rig.NoWork, redlock.WithWait(500*time.Millisecond)))
			})
		})
	}
}

// A caller does not queue behind a holder with its own token.
func TestWait_OwnToken(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
		opts = append(opts, redlock.WithWait(time.Second))
		next := enqueue(r, 1, append(opts, rig.JobToken)...)[0]
		enqueue(r, 1, opts...)
		m := r.NewManager(rarePolling)
		go func() { _, _ = m.Lock(t.Context(), "a", opts...) }()
		settleWaiters()
		handOver(r, held, next, time.Second)
		for _, m := range []*redlock.Manager{m, next.Manager} {
			_, err := m.Lock(t.Context(), "a", append(opts, rig.JobToken)...)
			require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		}
	})
}

// WithWait outlasts an outage, does not limit the function, and does not hold up callers without it.
func TestWait_LimitOutlastsOutage(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		rig.Each(r.Nodes, (*fakeredis.Node).Kill)
		time.AfterFunc(8*time.Second-rig.MaxGrace, func() { rig.Each(r.Nodes, (*fakeredis.Node).Start) })
		start := time.Now()
		var queued sync.WaitGroup
		queued.Go(func() {
			faketime.Sleep(time.Millisecond)
			if _, err := r.Lock(t.Context(), "a"); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("Lock without WithWait = %v, want ErrNoQuorum", err)
			}
		})
		require.NoError(t, r.Do(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
			faketime.Sleep(20 * time.Second)
			return ctx.Err()
		}, redlock.WithWait(11*time.Second)))
		queued.Wait()
		rig.RequireAtLeast(t, "duration of the outage and the function", time.Since(start), 28*time.Second)
	})
}

// When WithWait runs out, the error is the outcome and no context's.
func TestWait_LimitReached(t *testing.T) {
	t.Parallel()
	type row struct {
		prepare func(*rig.Rig)
		want    error
	}
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]row{
		"held elsewhere": {func(r *rig.Rig) { r.MustLock(r.NewManager(redlock.Config{}), "a") }, redlock.ErrTaken},
		"held here":      {func(r *rig.Rig) { r.MustLock(r.Manager, "a") }, redlock.ErrTaken},
		"killed":         {func(r *rig.Rig) { rig.Each(r.Nodes, (*fakeredis.Node).Kill) }, redlock.ErrNoQuorum},
		"paused":         {func(r *rig.Rig) { rig.Each(r.Nodes, (*fakeredis.Node).Pause) }, redlock.ErrNoQuorum},
	}, func(t *testing.T, r *rig.Rig, row row) {
		row.prepare(r)
		var callers sync.WaitGroup
		for _, wait := range []time.Duration{5 * time.Second, time.Second} {
			callers.Go(func() {
				start := time.Now()
				_, err := r.Lock(t.Context(), "a", redlock.WithWait(wait))
				if !errors.Is(err, row.want) || errors.Is(err, context.DeadlineExceeded) || time.Since(start) != wait {
					t.Errorf("Lock = %v after %v, want %v after %v", err, time.Since(start), row.want, wait)
				}
			})
			faketime.Advance(time.Millisecond)
		}
		callers.Wait()
		_, err := r.Lock(t.Context(), "a", redlock.WithWait(0))
		require.ErrorIs(t, err, row.want)
	})
}

// waitBehindKey has m wait two seconds for a key with the given TTL.
func waitBehindKey(r *rig.Rig, m *redlock.Manager, ttl time.Duration) {
	for _, n := range r.Nodes {
		n.Set("a", "theirs", ttl)
	}
	if lock, err := m.Lock(r.T.Context(), "a", redlock.WithWait(2*time.Second)); err == nil {
		r.MustUnlock(lock)
	}
}

// A short wait acquires a free lock although the manager must connect first.
func TestWait_LimitWhileConnecting(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(40 * time.Millisecond)
		require.NoError(t, r.Do(t.Context(), "a", rig.NoWork, redlock.WithWait(100*time.Millisecond)))
	})
}

// Under overload, the turn goes to a caller that has time to use it.
func TestWait_Overload(t *testing.T) {
	t.Parallel()
	const roundTrip, hold, length = 4500 * time.Microsecond, time.Millisecond, time.Second
	type row struct {
		managers int
		opts     []redlock.LockOption
		cycle    time.Duration // from one holder to the next, at best
	}
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]row{
		"one manager":  {1, nil, hold + roundTrip},
		"ten managers": {10, nil, hold + 2*roundTrip},
		"WithWait":     {1, []redlock.LockOption{redlock.WithWait(150 * time.Millisecond)}, hold + roundTrip},
		"permit":       {4, []redlock.LockOption{redlock.WithPermits(1)}, hold + 3*roundTrip},
	}, func(t *testing.T, r *rig.Rig, row row) {
		r.SetRoundTrip(roundTrip)
		for range row.managers - 1 {
			r.NewManager(redlock.Config{})
		}
		var served atomic.Int64
		var callers sync.WaitGroup
		for i := range 3000 {
			if i == 1000 {
				served.Store(0)
			}
			callers.Go(func() {
				ctx := rig.WithTimeout(t, 200*time.Millisecond)
				if lock, err := r.Managers[i%row.managers].Lock(ctx, "a", row.opts...); err == nil {
					served.Add(1)
					faketime.Sleep(hold)
					_ = lock.Unlock(t.Context())
				}
			})
			faketime.Sleep(length / 2000)
		}
		got := served.Load()
		callers.Wait()
		rig.RequireAtLeast(t, "callers served in a second", got, int64(length/row.cycle)*9/10)
	})
}

// The release channel has the name that a client's hook has given to the key, and the waiter finds it.
func TestWait_PrefixHook(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		c := &contest{r: r, hold: 10 * time.Millisecond}
		ctx := rig.WithTimeout(t, 2*time.Second)
		var turns []*atomic.Int64
		for range 3 {
			client := r.NewClient(redis.Options{})
			client.AddHook(prefixHook("app:"))
			turns = append(turns, c.loop(ctx, r.NewManager(rig.OnClient(client))))
			faketime.Advance(100 * time.Millisecond)
		}
		c.loops.Wait()
		r.RequireExecuted("app:a", 1)
		for i, own := range turns {
			rig.RequireAtLeast(t, fmt.Sprint("turns of manager ", i), own.Load(), 35)
		}
	})
}

// A prefixHook puts a prefix before the keys of scripts.
type prefixHook string

func (prefixHook) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (prefixHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h prefixHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			if args := cmd.Args(); strings.HasPrefix(cmd.Name(), "eval") {
				keys, _ := strconv.Atoi(fmt.Sprint(args[2]))
				for i := range keys {
					args[3+i] = fmt.Sprint(h, args[3+i])
				}
			}
		}
		return next(ctx, cmds)
	}
}

// Behind another library's key, a caller with a limit makes its attempts, and one more when it joins the queue.
func TestWait_AttemptsForeignKey(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Set("a", "theirs", 0)
		_, err := r.Lock(t.Context(), "a", redlock.WithAttempts(3))
		require.ErrorIs(t, err, redlock.ErrTaken)
		acquires := slices.DeleteFunc(r.Nodes[0].Commands(), func(c fakeredis.Command) bool {
			return !slices.Contains(c.Args, "a") || !slices.Contains(c.Args, "10000")
		})
		require.Between(t, "acquires", len(acquires), 3, 4)
	})
}

// A waiter sends its acquire right behind the release of its own manager, however long that has held the lock.
func TestWait_LocalHandoff(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.Manager, "a")
		won := r.LockAsync(r.Manager, "a")
		settleWaiters()
		start := time.Now()
		r.MustUnlock(held)
		require.Receive(t, "the waiter's lock", won)
		require.Equal(t, "the time of the handoff", time.Since(start), rig.RTT)
	})
}

// A caller that has waited for long gives up as soon in an outage as a new one.
func TestWait_OutageAfterBackoff(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Set("a", fmt.Sprintf("%032x@other", 1), time.Hour)
		failed := make(chan error)
		go func() { failed <- r.Do(t.Context(), "a", rig.NoWork) }()
		faketime.Advance(time.Minute)
		rejected := make(chan time.Time, 100)
		r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.Contains(c.Args, "10000") { // the TTL of an acquire
				rejected <- time.Now()
				a.Reply = "-OOM command not allowed\r\n"
			}
			return a
		})
		require.ErrorIs(t, require.Receive(t, "the waiter", failed), redlock.ErrNoQuorum)
		require.Between(t, "the time from the first failure", time.Since(<-rejected), time.Second, 1300*time.Millisecond)
	})
}

// A wait that ends beside a dead minority reports the holder, and not an outage.
func TestWait_DeadMinority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Kill()
		r.MustLock(r.NewManager(redlock.Config{}), "a")
		_, err := r.Lock(rig.WithTimeout(t, time.Second), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.NotErrorIs(t, err, redlock.ErrNoQuorum)
	})
}

// A slowContext takes a round trip to report its end, as if its goroutine had been preempted.
type slowContext struct{ context.Context }

func (c slowContext) Err() error {
	if c.Context.Err() != nil {
		faketime.Sleep(rig.RTT)
	}
	return c.Context.Err()
}

// A deadline that interrupts an attempt on a healthy majority is no outage, for the caller or for one behind it.
func TestWait_DeadlineInAttempt(t *testing.T) {
	t.Parallel()
	type row struct {
		opts     []redlock.LockOption
		deadline time.Duration
		down     int
	}
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]row{
		"healthy":       {nil, rig.RTT / 2, 0},
		"dead minority": {nil, rig.RTT / 2, 1},
		"reader":        {[]redlock.LockOption{redlock.WithShared()}, rig.RTT / 2, 0},
		"second round":  {[]redlock.LockOption{redlock.WithNoExpiry()}, rig.RTT * 3 / 2, 0},
	}, func(t *testing.T, r *rig.Rig, row row) {
		rig.Each(r.Nodes[:row.down], (*fakeredis.Node).Kill)
		r.MustUnlock(r.MustLock(r.Manager, "b", row.opts...)) // connects, and loads the scripts
		r.SetRoundTrip(rig.RTT)
		errs := make(chan error, 2)
		for range cap(errs) {
			ctx := slowContext{rig.WithTimeout(t, row.deadline)}
			go func() {
				_, err := r.Lock(ctx, "a", row.opts...)
				errs <- err
			}()
		}
		for range cap(errs) {
			err := require.Receive(t, "the error of Lock", errs)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, redlock.ErrNoQuorum)
		}
		r.RequireExecuted("a", 2)
	})
}

// A canceled attempt announces the release of its keys, because they may have made a waiter's attempt fail.
func TestWait_CanceledRival(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		releases := r.NewClient(redis.Options{}).Subscribe(t.Context(), "redlock:released:0:a")
		defer releases.Close()
		_, err := releases.Receive(t.Context())
		require.NoError(t, err)
		r.SetRoundTrip(rig.RTT)
		_, err = r.TryLock(rig.WithTimeout(t, rig.RTT*3/4), "a")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = releases.ReceiveTimeout(t.Context(), 2*rig.RTT)
		require.NoError(t, err)
	})
}

// A caller keeps its turn while it has time for a few attempts.
func TestWait_NearDeadline(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.Manager, "a")
		first := r.LockAsync(r.Manager, "a", redlock.WithWait(15*rig.RTT))
		faketime.Advance(rig.RTT)
		second := r.LockAsync(r.Manager, "a")
		faketime.Advance(rig.RTT)
		r.MustUnlock(held)
		r.MustUnlock(require.Receive(t, "the first caller's lock", first))
		require.Receive(t, "the second caller's lock", second)
	})
}

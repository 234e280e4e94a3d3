package recipes_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

func semaphore(t *testing.T, m *redlock.Manager, permits int) *recipes.Semaphore {
	t.Helper()
	s, err := recipes.NewSemaphore(m, "s", permits)
	require.NoError(t, err)
	return s
}

// Concurrent callers get all n permits, which are renewed, and no more.
func TestSemaphore_Limit(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		var callers errgroup.Group
		for range 4 {
			s := semaphore(t, n.manager(), 4)
			callers.Go(func() error { return errOf(s.TryAcquire(t.Context())) })
		}
		require.NoError(t, callers.Wait())
		faketime.Sleep(11 * time.Second)
		n.wantKeys("s:0 s:1 s:2 s:3")
		s := semaphore(t, n.manager(), 4)
		n.nodes[0].Kill()
		require.ErrorIs(t, errOf(s.TryAcquire(t.Context())), redlock.ErrTaken)
		require.ErrorIs(t, errOf(s.Acquire(t.Context(), redlock.WithWait(time.Second))), redlock.ErrTaken)
		require.ErrorIs(t, errOf(s.Acquire(timeout(t, time.Second))), context.DeadlineExceeded)
		n.each((*fakeredis.Node).Kill)
		require.ErrorIs(t, errOf(s.TryAcquire(t.Context())), redlock.ErrNoQuorum)
		require.ErrorIs(t, errOf(s.Acquire(t.Context())), redlock.ErrNoQuorum)
	})
}

// The release of any permit wakes a waiter.
func TestSemaphore_Wakes(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		s := semaphore(t, n.manager(), 3)
		for _, permit := range []*redlock.Lock{n.hold("s:0"), n.hold("s:1"), n.hold("s:2")} {
			time.AfterFunc(time.Second, func() { permit.Unlock(t.Context()) })
			got, err := s.Acquire(timeout(t, time.Second+4*roundTrip))
			require.NoError(t, err)
			require.Equal(t, "permit", got.Resource(), permit.Resource())
		}
	})
}

// A waiter keeps one permit if several are released at once.
func TestSemaphore_KeepsOne(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		all, err := recipes.LockAll(t.Context(), n.manager(), []string{"s:0", "s:1", "s:2"})
		require.NoError(t, err)
		time.AfterFunc(time.Second, func() { all.Unlock(t.Context()) })
		permit, err := semaphore(t, n.manager(), 3).Acquire(t.Context())
		require.NoError(t, err)
		n.wantKeys(permit.Resource())
	})
}

// If the wait for one permit fails, Acquire does not go on without noticing its release.
func TestSemaphore_PartialOutage(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.hold("s:0")
		n.hold("s:1")
		n.each(func(node *fakeredis.Node) {
			node.OnCommand(func(c fakeredis.Command) (action fakeredis.Action) {
				if slices.Contains(c.Args, "s:1") {
					action.Reply = "-ERR unavailable\r\n"
				}
				return action
			})
		})
		ctx := timeout(t, time.Minute)
		require.ErrorIs(t, errOf(semaphore(t, n.manager(), 2).Acquire(ctx)), redlock.ErrNoQuorum)
		require.NoError(t, ctx.Err())
	})
}

// A holder can wait for a second permit, but not for its own.
func TestSemaphore_Nested(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		other := n.hold("s:1")
		time.AfterFunc(time.Second, func() { other.Unlock(t.Context()) })
		s := semaphore(t, n.manager(), 2)
		depth := 0
		var nest job
		nest = func(ctx context.Context, _ *redlock.Lock) error {
			depth++
			return s.Do(ctx, nest)
		}
		require.ErrorIs(t, s.Do(timeout(t, time.Minute), nest), redlock.ErrAlreadyHeld)
		require.Equal(t, "depth", depth, 2)
		n.wantKeys("")
	})
}

// Invalid arguments are rejected by name.
func TestSemaphore_Invalid(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		requirelock.ConfigError(t, errOf(recipes.NewSemaphore(m, "", 1)), "name")
		requirelock.ConfigError(t, errOf(recipes.NewSemaphore(m, "s", 0)), "n")
		requirelock.ConfigError(t, errOf(recipes.NewSemaphore(m, "s", 1025)), "n")
		s := semaphore(t, m, 1024)
		requirelock.ConfigError(t, s.Do(t.Context(), nil), "fn")
		requirelock.ConfigError(t, s.Do(t.Context(), fail, redlock.WithNoExpiry()), "auto_renew")
	})
}

// A load is workers that each use a permit for a job, in a loop.
type load struct {
	permits, processes, workers int // per process
	job                         time.Duration
}

// run returns the share of the possible work that was done, and the requests to one node for each job.
func (l load) run(t *testing.T, n *network) (share, requests float64) {
	length := 8 * l.job
	ctx := timeout(t, length)
	var jobs, running, sent atomic.Int64
	n.nodes[0].OnCommand(func(fakeredis.Command) fakeredis.Action { sent.Add(1); return fakeredis.Action{} })
	n.nodes[1].SetJitter(roundTrip / 4)
	var workers sync.WaitGroup
	for range l.processes {
		s := semaphore(t, n.manager(), l.permits)
		for range l.workers {
			workers.Go(func() {
				for ctx.Err() == nil {
					err := s.Do(ctx, func(ctx context.Context, lock *redlock.Lock) error {
						if running.Add(1) > int64(l.permits) {
							t.Error("more holders than permits")
						}
						defer running.Add(-1)
						jobs.Add(1)
						return work(l.job)(ctx, lock)
					})
					if err != nil && ctx.Err() == nil {
						t.Errorf("Do = %v, want nil", err)
						return
					}
				}
			})
		}
	}
	faketime.Sleep(length / 2)
	jobs.Store(0)
	sent.Store(0)
	faketime.Sleep(length / 2)
	share, requests = float64(jobs.Load())/float64(4*l.permits), float64(sent.Load())/float64(jobs.Load())
	workers.Wait()
	return share, requests
}

// With twice as many workers as permits, the permits are in use, at a cost that does not depend on their number.
func TestSemaphore_Saturated(t *testing.T) {
	simulateEach(t, map[string]load{
		"10 permits":           {10, 4, 5, 100 * time.Millisecond},
		"100 in one process":   {100, 1, 200, 100 * time.Millisecond},
		"100 in ten processes": {100, 10, 20, 100 * time.Millisecond},
	}, func(t *testing.T, n *network, l load) {
		share, requests := l.run(t, n)
		if share < 0.85 || requests > 7 {
			t.Errorf("did %.2f of the possible work with %.1f requests per job, want at least 0.85 with at most 7",
				share, requests)
		}
	})
}

// occupy gives a range of the permits to a holder that never releases them.
func (n *network) occupy(from, to int) {
	for i := from; i < to; i++ {
		n.each(func(node *fakeredis.Node) { node.Set(fmt.Sprint("s:", i), "another's", time.Hour) })
	}
}

// Neither finding a free permit nor waiting for one takes a request or a goroutine for each permit.
func TestSemaphore_ManyPermits(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const permits = 1000
		m := n.manager()
		require.NoError(t, m.Ping(t.Context()))
		s := semaphore(t, m, permits)
		requests := func() int { return len(n.nodes[0].Commands()) }
		n.occupy(0, permits/2)
		before := requests()
		// A cycle takes three requests if it has guessed a free permit, and else five or six. So the mean of a few
		// cycles would depend on chance.
		const cycles = 300
		for range cycles {
			require.NoError(t, s.Do(t.Context(), work(0)))
		}
		require.Between(t, "mean requests for an acquire and a release", float64(requests()-before)/cycles, 2, 5)
		n.occupy(permits/2, permits)
		before, goroutines := requests(), runtime.NumGoroutine()
		done := background(func() error { return s.Do(t.Context(), work(0)) })
		faketime.Sleep(time.Second)
		if sent, started := requests()-before, runtime.NumGoroutine()-goroutines; sent > 25 || started > 50 {
			t.Errorf("a second of waiting took %d requests and %d goroutines, want at most 25 and 50", sent, started)
		}
		n.each(func(node *fakeredis.Node) { node.Do("DEL", "s:777") })
		require.NoError(t, require.Receive(t, "the background call", done))
	})
}

// The permits of a process that has crashed are in use again soon after they expire, even if the
// queue never stands still.
func TestSemaphore_ExpiredPermits(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		for i := range 10 {
			n.each(func(node *fakeredis.Node) { node.Set(fmt.Sprint("s:", i), "crashed", 100*time.Millisecond) })
		}
		if share, _ := (load{20, 4, 10, 250 * time.Millisecond}).run(t, n); share < 0.85 {
			t.Errorf("did %.2f of the possible work, want at least 0.85", share)
		}
	})
}

// The backlog of a burst does not last while the permits suffice.
func TestSemaphore_Burst(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const permits, job, interval = 100, 10 * roundTrip, roundTrip / 6
		s := semaphore(t, n.manager(), permits)
		var callers errgroup.Group
		for i := range 1000 {
			callers.Go(func() error { return s.Do(t.Context(), work(job)) })
			if i > 2*permits {
				faketime.Sleep(interval)
			}
		}
		start := time.Now()
		require.NoError(t, callers.Wait())
		require.Between(t, "time until the last job has ended", time.Since(start), job-interval, 2*job)
	})
}

// The callers of a burst at a full semaphore join the queue, instead of surveying all permits one after another.
func TestSemaphore_BurstWhenFull(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const permits, callers = 1000, 100
		n.occupy(0, permits)
		var surveys atomic.Int64
		n.nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			if len(c.Args) > permits {
				surveys.Add(1)
			}
			return fakeredis.Action{}
		})
		s := semaphore(t, n.manager(), permits)
		ctx := timeout(t, callers*roundTrip)
		var waiters sync.WaitGroup
		for range callers {
			waiters.Go(func() { require.ErrorIs(t, errOf(s.Acquire(ctx)), redlock.ErrTaken) })
		}
		waiters.Wait()
		require.Between(t, "surveys of all permits", surveys.Load(), 1, callers/5)
	})
}

// A waiter that has lost a race for a permit still invites the others to the free ones.
func TestSemaphore_InvitesAfterRace(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const permits = 16
		n.occupy(0, permits)
		n.each(func(node *fakeredis.Node) { node.Deny("exists") }) // any permit may be free, so every waiter tries
		acquired := make(chan time.Time, permits)
		for range permits {
			s := semaphore(t, n.manager(), permits)
			go func() {
				if _, err := s.Acquire(t.Context()); err == nil {
					acquired <- time.Now()
				}
			}()
		}
		faketime.Sleep(2 * time.Second)
		n.each(func(node *fakeredis.Node) {
			node.FailWith("exists", "")
			for i := range permits {
				node.Do("DEL", fmt.Sprint("s:", i))
			}
		})
		first := require.Receive(t, "a permit", acquired)
		for range permits - 1 {
			next := require.Receive(t, "a permit", acquired)
			require.Between(t, "time after the first permit", next.Sub(first), 0, 4*roundTrip)
		}
	})
}

// A waiter does not spin on a permit that seems free but cannot be had.
func TestSemaphore_SurveyDenied(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.hold("s:0")
		n.each(func(node *fakeredis.Node) { node.Deny("exists") })
		require.ErrorIs(t, errOf(semaphore(t, n.manager(), 1).Acquire(timeout(t, 2*time.Second))), redlock.ErrTaken)
		require.Between(t, "requests", len(n.nodes[0].Commands()), 1, 100)
	})
}

// A permit that its holder lets expire is acquired again promptly.
func TestSemaphore_LeftToExpire(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const ttl, turns = 500 * time.Millisecond, 4
		start := time.Now()
		var callers errgroup.Group
		for range 3 {
			m := n.manager()
			callers.Go(func() (err error) {
				for i := 0; i < turns && err == nil; i++ {
					_, err = m.Lock(t.Context(), "s", redlock.WithPermits(1), redlock.WithTTL(ttl))
				}
				return err
			})
		}
		require.NoError(t, callers.Wait())
		require.Between(t, "elapsed time", time.Since(start), (3*turns-1)*ttl, 3*turns*ttl)
	})
}

// During a rollout to more permits, both sizes work, the new permits are used, and nobody spins.
func TestSemaphore_Resized(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const length, job = 2 * time.Second, 50 * time.Millisecond
		ctx := timeout(t, length)
		jobs := map[int]*atomic.Int64{4: {}, 8: {}}
		var workers sync.WaitGroup
		for size, done := range jobs {
			s := semaphore(t, n.manager(), size)
			for range 10 {
				workers.Go(func() {
					for s.Do(ctx, work(job)) == nil {
						done.Add(1)
					}
				})
			}
		}
		workers.Wait()
		const possible = int64(8 * length / job)
		require.Between(t, "jobs with 4 permits", jobs[4].Load(), 10, possible/2)
		require.Between(t, "all jobs", jobs[4].Load()+jobs[8].Load(), possible*7/10, possible)
		require.Between(t, "requests", int64(len(n.nodes[0].Commands())), 1, 12*possible)
	})
}

// The waiters of many full semaphores do not delay a call for another.
func TestSemaphore_ManyFull(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		ctx, stop := context.WithCancel(t.Context())
		var waiters sync.WaitGroup
		var s *recipes.Semaphore
		for i := range 300 {
			var err error
			s, err = recipes.NewSemaphore(m, fmt.Sprint("s", i), 1)
			require.NoError(t, err)
			n.each(func(node *fakeredis.Node) { node.Set(fmt.Sprint("s", i, ":0"), "another's", time.Hour) })
			own := s
			waiters.Go(func() { _, _ = own.Acquire(ctx) })
		}
		for range 10 {
			faketime.Sleep(20 * time.Millisecond)
			start := time.Now()
			require.ErrorIs(t, errOf(s.TryAcquire(t.Context())), redlock.ErrTaken)
			require.Between(t, "duration of TryAcquire", time.Since(start), 0, 3*roundTrip)
		}
		stop()
		waiters.Wait()
	})
}

// When Do returns, the next waiter has been woken, so the process may exit without Close.
func TestSemaphore_ExitAfterDo(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		var next <-chan error
		require.NoError(t, semaphore(t, n.manager(), 1).Do(t.Context(), func(context.Context, *redlock.Lock) error {
			next = background(func() error { return semaphore(t, n.manager(), 1).Do(t.Context(), work(0)) })
			faketime.Sleep(20 * roundTrip)
			return nil
		}))
		start := time.Now()
		holder := n.nodes[0].Conns()[0]
		n.each(func(node *fakeredis.Node) {
			node.OnCommand(func(c fakeredis.Command) fakeredis.Action { return fakeredis.Action{Drop: c.Conn == holder} })
		})
		require.NoError(t, <-next)
		require.Between(t, "time until the next job has ended", time.Since(start), 0, 4*roundTrip)
		n.each(func(node *fakeredis.Node) { node.OnCommand(nil) })
	})
}

// Do calls its function as Manager.Do does.
func TestSemaphore_Callback(t *testing.T) { testCallback(t, withPermit) }

// TryAcquire honors its context and its options, but never waits.
func TestSemaphore_TryAcquire(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		s := semaphore(t, n.manager(), 1)
		require.ErrorIs(t, errOf(s.TryAcquire(timeout(t, 0))), context.DeadlineExceeded)
		permit, err := s.TryAcquire(t.Context(), redlock.WithTTL(time.Minute))
		require.NoError(t, err)
		requirelock.Held(t, permit)
		require.Equal(t, "TTL", permit.TTL(), time.Minute)

		start := time.Now()
		require.ErrorIs(t, errOf(s.TryAcquire(t.Context(), redlock.WithWait(time.Minute))), redlock.ErrTaken)
		require.Between(t, "duration of TryAcquire", time.Since(start), 0, 5*roundTrip)
	})
}

// While the nodes hang, no caller is told that the permits are taken, however many try at once.
func TestSemaphore_Hang(t *testing.T) {
	simulateEach(t, map[string]int{"one": 1, "few": 8, "many": 200}, func(t *testing.T, n *network, permits int) {
		m := n.manager()
		require.NoError(t, m.Ping(t.Context()))
		s := semaphore(t, m, permits)
		n.each((*fakeredis.Node).Pause)
		defer n.each((*fakeredis.Node).Resume)
		var results []<-chan error
		for range 300 {
			results = append(results, background(func() error { return errOf(s.TryAcquire(t.Context())) }))
		}
		for _, result := range results {
			require.ErrorIs(t, <-result, redlock.ErrNoQuorum)
		}
	})
}

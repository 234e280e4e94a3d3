package recipes_test

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

const mayRepeat = "the run has finished, but can be repeated"

func repeatable(m *redlock.Manager) recipes.Job {
	return recipes.Job{Manager: m, Name: "job", Period: day, AtLeastOnce: true}
}

// onBothTransports runs f by URI and through clients.
func onBothTransports(t *testing.T, f func(*testing.T, *network)) {
	simulateEach(t, map[string]bool{"address": false, "client": true}, func(t *testing.T, n *network, onClients bool) {
		n.onClients = onClients
		f(t, n)
	})
}

// A run that does not return nil is repeated by the next trigger, on any machine, and a finished one is not. Without
// AtLeastOnce, none is repeated.
func TestAtLeastOnce_Interrupted(t *testing.T) {
	for name, interrupt := range map[string]func(ctx context.Context, p process, cancel func()) error{
		"error": func(context.Context, process, func()) error { return errJob },
		"panic": func(context.Context, process, func()) error { panic(errJob) },
		"shutdown": func(ctx context.Context, _ process, cancel func()) error {
			cancel()
			return ctx.Err()
		},
		"crash": func(ctx context.Context, p process, _ func()) error {
			p.host.Crash()
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		for _, atLeastOnce := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", AtLeastOnce=", atLeastOnce), func(t *testing.T) {
				onBothTransports(t, func(t *testing.T, n *network) {
					p, started := n.start(redlock.Config{}), false
					job := repeatable(p.m)
					job.AtLeastOnce = atLeastOnce
					func() {
						ctx, cancel := context.WithCancel(t.Context())
						defer cancel()
						defer func() { _ = recover() }()
						_, _ = job.Run(ctx, func(ctx context.Context, _ *redlock.Lock) error {
							started = true
							return interrupt(ctx, p, cancel)
						})
					}()
					require.Equal(t, "started", started, true)
					job.Manager = n.manager()
					wantStart(t, atLeastOnce)(job.Run(t.Context(), work(0)))
					job.Manager = n.manager()
					wantStart(t, false)(job.Run(t.Context(), fail))
				})
			})
		}
	}
}

// A trigger waits for the run in progress. It skips one that finishes, takes over one that fails, and is blocked by
// one that outlasts its wait.
func TestAtLeastOnce_InProgress(t *testing.T) {
	for name, c := range map[string]struct {
		takes        time.Duration
		result, want error
		takesOver    bool
	}{
		"finishes": {takes: 5 * time.Second},
		"fails":    {takes: 5 * time.Second, result: errJob, takesOver: true},
		"lasts":    {takes: time.Minute, want: recipes.ErrBlocked},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				first, start := repeatable(n.manager()), time.Now()
				done := background(func() error {
					return errOf(first.Run(t.Context(), func(context.Context, *redlock.Lock) error {
						faketime.Sleep(c.takes)
						return c.result
					}))
				})
				faketime.Sleep(time.Second)
				ran, err := repeatable(n.manager()).Run(t.Context(), work(0))
				require.ErrorIs(t, err, c.want)
				require.Equal(t, "ran", ran, c.takesOver)
				end := min(c.takes, 16*time.Second)
				require.Between(t, "the end of the wait", time.Since(start), end-time.Second/5, end+time.Second/5)
				require.ErrorIs(t, <-done, c.result)
			})
		})
	}
}

// Of many simultaneous triggers, one runs the job. The mark precedes the release, and the next holder looks for it.
func TestAtLeastOnce_Simultaneous(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		runs := make(chan struct{}, 5)
		var calls []<-chan error
		for range cap(runs) {
			job := repeatable(n.manager())
			calls = append(calls, background(func() error {
				return errOf(job.Run(t.Context(), func(context.Context, *redlock.Lock) error {
					runs <- struct{}{}
					faketime.Sleep(3 * time.Second)
					return nil
				}))
			}))
		}
		for _, done := range calls {
			require.NoError(t, <-done)
		}
		require.Equal(t, "runs", len(runs), 1)
	})
}

// A finished run is marked whatever has happened to its context and its lock, and after an outage of under 10s. If it
// cannot be, the error says so, and the run is repeated.
func TestAtLeastOnce_Finish(t *testing.T) {
	type run struct {
		n      *network
		m      *redlock.Manager
		cancel func()
	}
	outage := func(d time.Duration) func(context.Context, run) {
		return func(_ context.Context, r run) {
			r.n.each((*fakeredis.Node).Kill)
			time.AfterFunc(d, func() { r.n.each((*fakeredis.Node).Start) })
		}
	}
	for name, c := range map[string]struct {
		event  func(context.Context, run)
		unsure error // why there is no mark
	}{
		"canceled": {event: func(_ context.Context, r run) { r.cancel() }},
		"lock lost": {event: func(ctx context.Context, r run) {
			r.n.each((*fakeredis.Node).FlushAll)
			<-ctx.Done()
		}},
		"short outage": {event: outage(5 * time.Second)},
		"lost replies": {event: func(_ context.Context, r run) {
			r.n.each(func(node *fakeredis.Node) { node.DropReplies(true) })
			time.AfterFunc(3*time.Second, func() { r.n.each(func(node *fakeredis.Node) { node.DropReplies(false) }) })
		}},
		"long outage": {outage(15 * time.Second), redlock.ErrNoQuorum},
		"closed": {func(ctx context.Context, r run) {
			go r.m.Close(context.Background())
			<-ctx.Done()
		}, redlock.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				m := n.manager()
				var finished time.Time
				ran, err := repeatable(m).Run(ctx, func(ctx context.Context, _ *redlock.Lock) error {
					c.event(ctx, run{n, m, cancel})
					finished = time.Now()
					return nil
				}, redlock.WithIgnoreReleaseError())
				require.Equal(t, "ran", ran, true)
				require.ErrorIs(t, err, c.unsure)
				if c.unsure != nil {
					require.ErrorContains(t, err, mayRepeat)
				}
				require.Between(t, "the time after the run", time.Since(finished), 0, 11*time.Second)
				faketime.Sleep(time.Minute)
				wantStart(t, c.unsure != nil)(repeatable(n.manager()).Run(t.Context(), work(0)))
			})
		})
	}
}

// A run whose lock was lost has no error of its own if another has finished first.
func TestAtLeastOnce_Overtaken(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		wantStart(t, true)(repeatable(n.manager()).Run(t.Context(), func(context.Context, *redlock.Lock) error {
			n.each((*fakeredis.Node).FlushAll)
			return errOf(repeatable(n.manager()).Run(t.Context(), work(0)))
		}, redlock.WithIgnoreReleaseError()))
	})
}

// The mark of a period expires at the same time however long the run takes. That of a key counts from the run's end.
func TestAtLeastOnce_Expiry(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		const retention = 10 * time.Hour
		job, start := repeatable(n.manager()), time.Now()
		job.Retention = retention
		wantStart(t, true)(job.Run(t.Context(), work(5*time.Minute)))
		expiry := time.Since(start) + n.nodes[0].PTTL(n.nodes[0].Keys()[0])
		require.Between(t, "the expiry", expiry-day-retention-retention/10, -time.Second, time.Second)
		wantStart(t, true)(job.RunKey(t.Context(), "key", work(5*time.Minute)))
		require.Between(t, "the TTL", n.nodes[0].PTTL("job:run:key"), retention-time.Second, retention)
	})
}

// Settings with which a run could not be marked, or could overlap itself, are rejected before it starts.
func TestAtLeastOnce_Invalid(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		job := repeatable(n.manager())
		requirelock.ConfigError(t, errOf(job.Run(t.Context(), fail, redlock.WithPermits(2))), "WithPermits")
		job.Retention = math.MaxInt64
		requirelock.ConfigError(t, errOf(job.RunKey(t.Context(), "key", fail)), "Retention")
		job.Manager, job.Retention = n.start(redlock.Config{Margin: 2 * time.Second}).m, time.Second
		requirelock.ConfigError(t, errOf(job.RunKey(t.Context(), "key", fail)), "Retention")
		n.wantKeys("")
	})
}

// Machines with and without AtLeastOnce share their marks.
func TestAtLeastOnce_Rollout(t *testing.T) {
	for _, first := range []bool{false, true} {
		simulate(t, func(t *testing.T, n *network) {
			job := repeatable(n.manager())
			job.AtLeastOnce = first
			wantStart(t, true)(job.Run(t.Context(), work(0)))
			job.Manager, job.AtLeastOnce = n.manager(), !first
			wantStart(t, false)(job.Run(t.Context(), fail))
		})
	}
}

// A manager remembers such a mark only if the job has a period, so messages do not displace the marks of other jobs.
func TestAtLeastOnce_Memory(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		n.nodes = n.nodes[:1]
		n.nodes[0].SetDelay(0, 0) // the node visits every key whenever time has passed
		ctx, m := t.Context(), n.manager()
		invoices := recipes.Job{Manager: m, Name: "invoices"}
		wantStart(t, true)(invoices.RunKey(ctx, "january", work(0)))
		wantStart(t, true)(repeatable(m).Run(ctx, work(0)))
		for i := range 2000 {
			message := recipes.Job{Manager: m, Name: fmt.Sprint("message", i), AtLeastOnce: true}
			wantStart(t, true)(message.RunKey(ctx, "key", work(0)))
			if i%100 == 0 {
				wantStart(t, false)(message.RunKey(ctx, "key", fail))
			}
		}
		n.restartEmpty()
		wantStart(t, false)(invoices.RunKey(ctx, "january", fail))
		wantStart(t, false)(repeatable(m).Run(ctx, fail))
		require.Equal(t, "marks", len(n.nodes[0].Keys()), 2)
	})
}

// failUntil starts a run that fails at the given time, and returns when it has the lock.
func failUntil(t *testing.T, job recipes.Job, end time.Time) {
	done := background(func() error {
		return errOf(job.Run(t.Context(), func(context.Context, *redlock.Lock) error {
			faketime.Sleep(time.Until(end))
			return errJob
		}))
	})
	t.Cleanup(func() { require.ErrorIs(t, <-done, errJob) })
	faketime.Sleep(time.Second)
}

// A call of Run that gets the lock after its period counts for the current one, and skips it if it has finished. A
// call of RunAt counts for its own.
func TestAtLeastOnce_Late(t *testing.T) {
	for name, c := range map[string]struct{ runAt, nextFinished, ran, firstLeft, nextLeft bool }{
		"Run":           {ran: true, firstLeft: true},
		"next finished": {nextFinished: true, firstLeft: true},
		"RunAt":         {runAt: true, ran: true, nextLeft: true},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				ctx, first, next := t.Context(), time.Now(), time.Now().Add(time.Minute)
				job := recipes.Job{Manager: n.manager(), Name: "job", Period: time.Minute, AtLeastOnce: true}
				if c.nextFinished {
					wantStart(t, true)(job.RunAt(ctx, next, work(0)))
				}
				faketime.Sleep(50 * time.Second)
				failUntil(t, job, next.Add(time.Second))
				job.Manager = n.manager()
				if c.runAt {
					wantStart(t, c.ran)(job.RunAt(ctx, first, work(0)))
				} else {
					wantStart(t, c.ran)(job.Run(ctx, work(0)))
				}
				wantStart(t, c.firstLeft)(job.RunAt(ctx, first, work(0)))
				wantStart(t, c.nextLeft)(job.RunAt(ctx, next, work(0)))
			})
		})
	}
}

// That also holds if the period ends while the holder of the lock looks for its mark.
func TestAtLeastOnce_LateLook(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ctx, first := t.Context(), time.Now()
		job := recipes.Job{Manager: n.manager(), Name: "job", Period: time.Minute, AtLeastOnce: true}
		distant := n.start(redlock.Config{})
		n.each(func(node *fakeredis.Node) { distant.host.Path(node).SetDelay(0, 80*time.Millisecond) })
		faketime.Sleep(50 * time.Second)
		failUntil(t, job, first.Add(time.Minute-40*time.Millisecond))
		job.Manager, job.MarkManager = n.manager(), distant.m
		wantStart(t, true)(job.Run(ctx, work(0)))
		wantStart(t, false)(job.Run(ctx, fail))
		wantStart(t, true)(job.RunAt(ctx, first, work(0)))
	})
}

// It also holds if the period ends while the start of the run is recorded. The status then shows the current run.
func TestAtLeastOnce_LateStart(t *testing.T) {
	for before := 7 * distantRoundTrip; before > 0; before -= distantRoundTrip / 2 {
		simulate(t, func(t *testing.T, n *network) {
			n.setRoundTrip(distantRoundTrip)
			job := recipes.Job{Manager: n.manager(), Name: "job", Period: time.Minute, AtLeastOnce: true}
			end := time.Now().Add(time.Minute)
			faketime.Sleep(50 * time.Second)
			failUntil(t, job, end.Add(-before))
			job.Manager = n.manager()
			wantStart(t, true)(job.Run(t.Context(), func(ctx context.Context, _ *redlock.Lock) error {
				run, _ := recipes.RunFromContext(ctx)
				require.Equal(t, "the period", run.ScheduledAt, time.Now().Truncate(time.Minute).UTC())
				require.Equal(t, "the last run", statusOf(t, job.Manager).LastRun.ID, run.ID)
				return nil
			}))
		})
	}
}

// If only the first of three machines fails, and each time just after the end of a period, the others finish the job.
// No call waits for longer than it may.
func TestAtLeastOnce_OneMachineFails(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		const periods, wait = 5, 70 * time.Second
		var finished [periods + 1]atomic.Int32
		var machines sync.WaitGroup
		start := time.Now()
		for i := range 3 {
			job := recipes.Job{Manager: n.manager(), Name: "job", Period: time.Minute, AtLeastOnce: true}
			machines.Go(func() {
				for faketime.Sleep(time.Duration(i) * time.Second); time.Since(start) < periods*time.Minute; {
					called, waited := time.Now(), time.Duration(0)
					ran, _ := job.Run(t.Context(), func(context.Context, *redlock.Lock) error {
						waited = time.Since(called)
						if i == 0 {
							faketime.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute + time.Second)))
							return errJob
						}
						finished[time.Since(start)/time.Minute].Add(1)
						return nil
					}, redlock.WithWait(wait))
					if !ran {
						waited = time.Since(called)
						faketime.Sleep(5 * time.Second)
					}
					if waited > wait {
						t.Errorf("a call has waited for %v, want %v at most", waited, wait)
					}
				}
			})
		}
		machines.Wait()
		total := int32(0)
		for i := range finished {
			require.Between(t, fmt.Sprint("runs for period ", i), finished[i].Load(), 0, 1)
			total += finished[i].Load()
		}
		require.Between(t, "finished periods", total, periods/2, periods)
	})
}

// A given wait is not raised to a second.
func TestAtLeastOnce_ShortWait(t *testing.T) {
	for _, wait := range []time.Duration{0, 200 * time.Millisecond} {
		onBothTransports(t, func(t *testing.T, n *network) {
			n.hold("job")
			job := repeatable(n.manager())
			require.NoError(t, job.Manager.Ping(t.Context()))
			start := time.Now()
			require.ErrorIs(t, errOf(job.Run(t.Context(), fail, redlock.WithWait(wait))), recipes.ErrBlocked)
			require.Between(t, "the wait", time.Since(start), wait, wait+20*roundTrip)
		})
	}
}

// A message that has finished is skipped at once, even if its lock is held or the servers refuse it.
func TestAtLeastOnce_FinishedMessage(t *testing.T) {
	for name, obstruct := range map[string]func(*network){
		"free":    func(*network) {},
		"held":    func(n *network) { n.hold("job:1") },
		"refused": func(n *network) { n.each(func(node *fakeredis.Node) { node.FailWith("set", "OOM no memory") }) },
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				job := recipes.Job{Manager: n.manager(), Name: "job:1", AtLeastOnce: true}
				wantStart(t, true)(job.RunKey(t.Context(), "1", work(0)))
				faketime.Sleep(time.Second)
				obstruct(n)
				start := time.Now()
				wantStart(t, false)(job.RunKey(t.Context(), "1", fail))
				require.Between(t, "the time of the call", time.Since(start), 0, 5*roundTrip)
			})
		})
	}
}

// On frozen nodes, a message without a wait fails after its two attempts, and does not also wait for its mark.
func TestAtLeastOnce_FrozenMessage(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		job := recipes.Job{Manager: n.manager(), Name: "job:1", AtLeastOnce: true}
		require.NoError(t, job.Manager.Do(t.Context(), "a", work(0)))
		n.each((*fakeredis.Node).Pause)
		defer n.each((*fakeredis.Node).Resume)
		start := time.Now()
		require.ErrorIs(t, errOf(job.RunKey(t.Context(), "1", fail, redlock.WithWait(0))), redlock.ErrNoQuorum)
		require.Between(t, "the time of the call", time.Since(start), time.Second, 6*time.Second)
	})
}

package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// atDistance runs f on distant nodes, by URI and through clients, with and without AtLeastOnce. newJob returns the
// daily job in a process of its own, which is connected. The run "a" has succeeded.
func atDistance(t *testing.T, f func(t *testing.T, n *network, newJob func() distantJob)) {
	for _, atLeastOnce := range []bool{false, true} {
		t.Run(fmt.Sprint("AtLeastOnce=", atLeastOnce), func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				n.setRoundTrip(distantRoundTrip)
				newJob := func() distantJob {
					s := n.newSample(fmt.Sprint(time.Now().UnixNano()))
					require.NoError(t, s.held.Unlock(t.Context()))
					return distantJob{recipes.Job{Manager: s.m, Name: "job", Period: day, AtLeastOnce: atLeastOnce}, s.host}
				}
				wantStart(t, true)(newJob().RunKey(t.Context(), "a", work(0)))
				f(t, n, newJob)
			})
		})
	}
}

type distantJob struct {
	recipes.Job
	host *fakeredis.Host
}

// stops are the ways in which a caller stops a run. Each returns at once.
var stops = map[string]func(*redlock.Manager, context.CancelFunc){
	"cancel": func(_ *redlock.Manager, cancel context.CancelFunc) { cancel() },
	"Close":  func(m *redlock.Manager, _ context.CancelFunc) { go m.Close(context.Background()) },
}

// stopRun starts a run, and stops it after a second. Its function then returns result.
func stopRun(t *testing.T, job distantJob, key, stop string, result error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ran, _ := job.RunKey(ctx, key, func(ctx context.Context, _ *redlock.Lock) error {
		faketime.Sleep(time.Second)
		stops[stop](job.Manager, cancel)
		<-ctx.Done()
		return result
	})
	require.Equal(t, "ran", ran, true)
	require.NoError(t, job.Manager.Close(t.Context()))
}

// A run whose function ends the process at once is interrupted.
func TestStatus_CrashAtOnce(t *testing.T) {
	atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
		job := newJob()
		_, _ = job.RunKey(t.Context(), "b", func(context.Context, *redlock.Lock) error {
			job.host.Crash()
			return errJob
		})
		faketime.Sleep(15 * time.Second)
		wantStatus(t, n.manager(), `b interrupted, success "a", failures 1`)
	})
}

// A long run is shown as running, even if its function has not waited for that record.
func TestStatus_LongRun(t *testing.T) {
	for _, delay := range []time.Duration{0, 300 * time.Millisecond} {
		atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
			job := newJob()
			job.MarkManager = n.manager() // the delay holds up the whole connection
			n.each(onStatus(fakeredis.Action{Delay: delay}))
			wantStart(t, true)(job.RunKey(t.Context(), "b", func(context.Context, *redlock.Lock) error {
				faketime.Sleep(time.Minute)
				wantStatus(t, n.manager(), `b running, success "a", failures 0`)
				return nil
			}))
		})
	}
}

// The function waits for the status for 100ms at most, and the end of a run for a second.
func TestStatus_Advisory(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		job := periodic(day, n.manager())
		job.MarkManager = n.manager() // the delay holds up the whole connection
		wantStart(t, true)(job.RunKey(t.Context(), "a", work(0)))
		n.each(onStatus(fakeredis.Action{Delay: 900 * time.Millisecond})) // of the read, and again of each write
		start, held := time.Now(), make(chan time.Duration, 1)
		wantStart(t, true)(job.RunKey(t.Context(), "b", func(_ context.Context, lock *redlock.Lock) error {
			called := time.Now()
			require.Between(t, "the time until the function", called.Sub(start)-100*time.Millisecond, 0, 5*roundTrip)
			go func() {
				<-lock.Done()
				held <- time.Since(called)
			}()
			return nil
		}, redlock.WithIgnoreReleaseError()))
		require.Between(t, "the time until the release", <-held, time.Second, time.Second+5*roundTrip)
	})
}

// The function is not called if the caller stops while the start is recorded. The run is then interrupted, and left to
// the next trigger.
func TestStatus_StoppedAtStart(t *testing.T) {
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
				job := newJob()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var commands atomic.Int32
				n.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
					if isStart := slices.Contains(c.Args, statusKey) && commands.Add(1) == 2; isStart {
						stop(job.Manager, cancel)
					}
					return a
				})
				ran, err := job.RunKey(ctx, "b", fail)
				require.Equal(t, "ran", ran, false)
				require.Equal(t, fmt.Sprint("the stop is the cause of ", err),
					errors.Is(err, context.Canceled) || errors.Is(err, redlock.ErrClosed), true)
				require.NoError(t, job.Manager.Close(t.Context()))
				wantStatus(t, n.manager(), `b interrupted, success "a", failures 1`)
				wantStart(t, true)(newJob().RunKey(t.Context(), "b", work(0)))
			})
		})
	}
}

// A run that could not read the status at its start reads it at its end. If that fails too, it records only a success.
func TestStatus_FailedRead(t *testing.T) {
	denyReads := func(node *fakeredis.Node) {
		node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if i := slices.Index(c.Args, statusKey); i >= 0 && c.Args[i+1] == "0" {
				a.Reply = "-ERR try again\r\n"
			}
			return a
		})
	}
	for name, c := range map[string]struct {
		atEnd  func(*fakeredis.Node)
		result error
		want   string
	}{
		"once, failure":  {allowAll, errJob, `b failed, success "", failures 2`},
		"once, success":  {allowAll, nil, `b succeeded, success "b", failures 0`},
		"twice, failure": {denyReads, errJob, `a failed, success "", failures 1`},
		"twice, success": {denyReads, nil, `b succeeded, success "b", failures 0`},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				m := n.manager()
				require.ErrorIs(t, runKey(t, m, "a", fail), errJob)
				faketime.Sleep(time.Second)
				n.each(denyReads)
				require.ErrorIs(t, runKey(t, m, "b", func(context.Context, *redlock.Lock) error {
					faketime.Sleep(time.Second)
					n.each(c.atEnd)
					return c.result
				}), c.result)
				n.each(allowAll)
				wantStatus(t, m, c.want)
			})
		})
	}
}

// The end of a run is stored after an outage of under a minute, even if the caller has reused the memory of its name.
func TestStatus_OutageAtEnd(t *testing.T) {
	for outage, want := range map[time.Duration]string{
		2 * time.Second:  `b succeeded, success "b", failures 0`,
		55 * time.Second: `b succeeded, success "b", failures 0`,
		80 * time.Second: `b interrupted, success "a", failures 1`,
	} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
				job, lender := newJob(), new(request)
				job.Name = lender.lend("job")
				ran, _ := job.RunKey(t.Context(), lender.lend("b"), func(context.Context, *redlock.Lock) error {
					n.each((*fakeredis.Node).Kill)
					time.AfterFunc(outage, func() { n.each((*fakeredis.Node).Start) })
					faketime.Sleep(time.Second)
					return nil
				})
				require.Equal(t, "ran", ran, true)
				lender.end()
				faketime.Sleep(90 * time.Second)
				wantStatus(t, n.manager(), want)
			})
		})
	}
}

// An end that the ACL denies is not retried, also if only half of the nodes deny it.
func TestStatus_DeniedEnd(t *testing.T) {
	for name, c := range map[string]struct{ nodes, denying int }{"all": {3, 3}, "half": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
				n.nodes = n.nodes[:c.nodes]
				var commands *atomic.Int32
				for _, node := range n.nodes[:c.denying] {
					commands = countStatus(node, denial)
				}
				wantStart(t, true)(newJob().RunKey(t.Context(), "b", work(0)))
				faketime.Sleep(2 * time.Minute)
				require.Equal(t, "the two reads and the end", commands.Load(), 3)
			})
		})
	}
}

// Close ends the retries of an end at once. A goroutine that outlived it would fail the bubble.
func TestStatus_CloseEndsRetry(t *testing.T) {
	atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
		job := newJob()
		ran, _ := job.RunKey(t.Context(), "b", func(context.Context, *redlock.Lock) error {
			n.each(onStatus(fakeredis.Action{Cut: true}))
			return nil
		})
		require.Equal(t, "ran", ran, true)
		retries := countStatus(n.nodes[0], fakeredis.Action{Cut: true})
		faketime.Sleep(10 * time.Second)
		require.Between(t, "retries", retries.Load(), 2, 10)
		start := time.Now()
		require.NoError(t, job.Manager.Close(t.Context()))
		require.Between(t, "the time of Close", time.Since(start), 0, 5*distantRoundTrip)
	})
}

// A run that succeeds after its caller has stopped it, even while Close waits for it, has succeeded.
func TestStatus_SuccessAfterStop(t *testing.T) {
	for stop := range stops {
		t.Run(stop, func(t *testing.T) {
			atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
				stopRun(t, newJob(), "b", stop, nil)
				wantStatus(t, n.manager(), `b succeeded, success "b", failures 0`)
			})
		})
	}
}

// In a stall, the end of a run leaves Close the time to send the release, even if its context is done.
func TestStatus_CloseInStall(t *testing.T) {
	atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
		job := newJob()
		var closed <-chan error
		_, _ = job.RunKey(t.Context(), "b", func(ctx context.Context, lock *redlock.Lock) error {
			// On a client, the release would wait for a renewal in flight, so the stall begins just after one.
			for until := lock.Until(); lock.Until().Equal(until); {
				faketime.Sleep(distantRoundTrip)
			}
			n.each((*fakeredis.Node).Pause)
			time.AfterFunc(500*time.Millisecond, func() { n.each((*fakeredis.Node).Resume) })
			closed = background(func() error { return job.Manager.Close(timeout(t, 0)) })
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorContains(t, <-closed, "keys are unconfirmed")
		faketime.Sleep(time.Second)
		n.each(func(node *fakeredis.Node) { require.Equal(t, "the lock exists", node.Exists("job"), false) })
	})
}

// A run that fails after its caller has stopped it is interrupted, and has an end. It counts once, on however many
// machines that happens. Different runs each count.
func TestStatus_Stopped(t *testing.T) {
	for stop := range stops {
		t.Run(stop, func(t *testing.T) {
			atDistance(t, func(t *testing.T, n *network, newJob func() distantJob) {
				reader := newJob()
				for i := range 5 {
					machines := 1
					if reader.AtLeastOnce {
						machines = 2
					}
					for range machines {
						stopRun(t, newJob(), fmt.Sprint(i), stop, errJob)
						wantStatus(t, reader.Manager, fmt.Sprintf(`%d interrupted, success "a", failures %d`, i, i+1))
					}
				}
				run := statusOf(t, reader.Manager).LastRun
				require.Between(t, "its duration", run.EndedAt.Sub(run.StartedAt), time.Second, 1100*time.Millisecond)
			})
		})
	}
}

// A run that unlocks, loses its lock or passes its deadline has failed, and counts each time.
func TestStatus_NotStopped(t *testing.T) {
	simulateEach(t, map[string]func(context.Context, *network, *redlock.Lock){
		"Unlock":   func(ctx context.Context, _ *network, lock *redlock.Lock) { _ = lock.Unlock(ctx) },
		"loss":     func(ctx context.Context, n *network, _ *redlock.Lock) { _ = n.manager().ForceUnlock(ctx, "job") },
		"deadline": func(context.Context, *network, *redlock.Lock) {},
	}, func(t *testing.T, n *network, event func(context.Context, *network, *redlock.Lock)) {
		job := repeatable(n.manager())
		for i := range 2 {
			ran, _ := job.RunKey(timeout(t, 20*time.Second), "a", func(ctx context.Context, lock *redlock.Lock) error {
				event(t.Context(), n, lock)
				return work(day)(ctx, lock)
			})
			require.Equal(t, "ran", ran, true)
			wantStatus(t, job.Manager, fmt.Sprintf(`a failed, success "", failures %d`, i+1))
		}
	})
}

// Each crash counts, also of the same run.
func TestStatus_RepeatedCrash(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		for i := range 3 {
			p := n.start(redlock.Config{})
			_, _ = repeatable(p.m).RunKey(t.Context(), "a", func(ctx context.Context, lock *redlock.Lock) error {
				p.host.Crash()
				return work(day)(ctx, lock)
			})
			faketime.Sleep(time.Second)
			wantStatus(t, n.manager(), fmt.Sprintf(`a interrupted, success "", failures %d`, i+1))
		}
	})
}

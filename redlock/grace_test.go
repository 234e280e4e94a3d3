package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const (
	graceCause = "the server has just started or taken over"

	// noticeTime is how long a holder may take to find another server, and to check its locks.
	noticeTime = 1250 * time.Millisecond
)

// lockKinds has the options of each kind of lock.
var lockKinds = map[string][]redlock.LockOption{
	"plain":     nil,
	"renewed":   {redlock.WithAutoRenew()},
	"reader":    {redlock.WithShared()},
	"permit":    {redlock.WithPermits(1)},
	"fenced":    {redlock.WithFence()},
	"token":     {rig.JobToken},
	"no expiry": {redlock.WithNoExpiry()},
}

// forEachKind runs f for each kind of lock, on both transports.
func forEachKind(t *testing.T, n int, f func(t *testing.T, r *rig.Rig, opts []redlock.LockOption)) {
	t.Helper()
	for name, opts := range lockKinds {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, n, func(t *testing.T, r *rig.Rig) { f(t, r, opts) })
		})
	}
}

// timeLock returns how long TryLock takes to acquire a free resource, which it then releases.
func timeLock(r *rig.Rig, m *redlock.Manager, opts ...redlock.LockOption) time.Duration {
	r.T.Helper()
	start := time.Now()
	lock := r.MustLock(m, "timed", opts...)
	defer r.MustUnlock(lock)
	return time.Since(start)
}

// reportInfo makes a node reply to INFO server with the given fields.
func reportInfo(n *fakeredis.Node, fields ...string) {
	text := "# Server\r\nredis_version:7.4.0\r\nredis_mode:standalone\r\n" + strings.Join(fields, "\r\n") + "\r\n"
	n.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		if c.Name == "INFO" && slices.Contains(c.Args, "server") {
			a.Reply = fmt.Sprintf("$%d\r\n%s\r\n", len(text), text)
		}
		return a
	})
}

// A young server is sent no acquire, and every kind of call waits until its uptime reaches 3.
func TestGrace_YoungServer(t *testing.T) {
	t.Parallel()
	forEachKind(t, 1, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		faketime.Advance(700 * time.Millisecond)
		r.Nodes[0].StartEmpty()
		const period = rig.MaxGrace - 700*time.Millisecond
		time.AfterFunc(period-time.Millisecond, func() {
			hasToken := func(c fakeredis.Command) bool { return slices.ContainsFunc(c.Args, isToken) }
			if slices.ContainsFunc(r.Nodes[0].Commands(), hasToken) {
				t.Errorf("the young server has executed an acquire: %v", r.Nodes[0].Commands())
			}
		})
		require.Between(t, "the wait", timeLock(r, r.Manager, opts...), period, period+rig.GraceRetry)
	})
}

func isToken(arg string) bool { return arg == "job" || len(arg) > 32 && arg[32] == '@' }

// The reply to INFO decides how long a manager waits, and it does so once for each run_id.
func TestGrace_Uptime(t *testing.T) {
	t.Parallel()
	for info, want := range map[string]time.Duration{
		"run_id:a uptime_in_seconds:0":                          3 * time.Second,
		"run_id:a uptime_in_seconds:2":                          time.Second,
		"run_id:a uptime_in_seconds:2 server_time_usec:5800000": 200 * time.Millisecond,
		"run_id:a uptime_in_seconds:0 server_time_usec:-900000": 3 * time.Second,
		"run_id:a uptime_in_seconds:3":                          0,
		"run_id:a uptime_in_seconds:-1":                         0,
		"run_id:a":                                              0,
		"uptime_in_seconds:0":                                   0,
	} {
		t.Run(info, func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				reportInfo(r.Nodes[0], strings.Fields(info)...)
				require.Equal(t, "the first wait", timeLock(r, r.Manager), want)
				r.Nodes[0].KillClients()
				r.Nodes[0].ScriptFlush()
				require.Between(t, "the wait on a new connection", timeLock(r, r.Manager), 0, 250*time.Millisecond)
			})
		})
	}
}

// A manager that finds another server waits two seconds, however old that is, and also with a NodeTimeout.
func TestGrace_Promotion(t *testing.T) {
	t.Parallel()
	for _, cfg := range []redlock.Config{{}, rig.ShortTimeout} {
		for name, opts := range lockKinds {
			t.Run(fmt.Sprint(cfg.NodeTimeout, name), func(t *testing.T) {
				rig.OnBothTransportsWith(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
					timeLock(r, r.Manager)
					r.Nodes[0].SetRunID("promoted")
					r.Nodes[0].KillClients()
					faketime.Advance(20 * time.Millisecond)
					if cfg.NodeTimeout > 0 { // a call gets no second try on a connection that turns out to be closed
						_ = r.Ping(t.Context())
					}
					took := timeLock(r, r.Manager, opts...)
					require.Between(t, "the wait", took, rig.FailoverGrace-rig.GraceRetry, rig.FailoverGrace+2*rig.GraceRetry)
				})
			})
		}
	}
}

// The context, a positive WithWait and Close end the wait, with an error that names the cause and counts no failure.
func TestGrace_WaitEnds(t *testing.T) {
	t.Parallel()
	const limit = 250 * time.Millisecond
	type call func(r *rig.Rig) error
	lock := func(ctx context.Context, r *rig.Rig, opts ...redlock.LockOption) error {
		_, err := r.Lock(ctx, "a", opts...)
		return err
	}
	for name, c := range map[string]struct {
		call call
		want []error
	}{
		"context": {
			func(r *rig.Rig) error { return lock(rig.WithTimeout(r.T, limit), r) },
			[]error{redlock.ErrNoQuorum, context.DeadlineExceeded},
		},
		"WithWait": {
			func(r *rig.Rig) error { return lock(r.T.Context(), r, redlock.WithWait(limit)) }, []error{redlock.ErrNoQuorum},
		},
		"TryLock": {func(r *rig.Rig) error {
			_, err := r.TryLock(r.T.Context(), "a", redlock.WithWait(limit))
			return err
		}, []error{redlock.ErrNoQuorum}},
		"behind another caller": {func(r *rig.Rig) error {
			go func() { _ = lock(r.T.Context(), r) }()
			faketime.Advance(0)
			return lock(rig.WithTimeout(r.T, limit), r)
		}, []error{redlock.ErrNoQuorum, context.DeadlineExceeded}},
		"Close": {func(r *rig.Rig) error {
			time.AfterFunc(limit, func() { _ = r.Close(context.Background()) })
			return lock(r.T.Context(), r)
		}, []error{redlock.ErrClosed}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				r.Nodes[0].Start()
				start := time.Now()
				err := c.call(r)
				require.Equal(t, "the wait", time.Since(start), limit)
				require.ErrorIs(t, err, c.want...)
				require.ErrorContains(t, err, graceCause, "Admit")
				if votes, voted := errors.AsType[*redlock.QuorumError](err); voted {
					require.Equal(t, "failed nodes", votes.Failed, 0)
				}
			})
		})
	}
}

// The period is no outage: no caller gives up because of it, no hook reports it, and other calls do not wait.
func TestGrace_NoOutage(t *testing.T) {
	t.Parallel()
	var reports atomic.Int32
	report := func(redlock.NodeEvent) { reports.Add(1) }
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "held")
		r.Nodes[0].Start()
		faketime.Advance(rig.GraceRetry)
		before := reports.Load()
		var callers sync.WaitGroup
		for _, opts := range [][]redlock.LockOption{nil, {redlock.WithAttempts(1)}, {redlock.WithWait(0)}} {
			callers.Go(func() {
				if err := r.Do(t.Context(), fmt.Sprint(opts), rig.NoWork, opts...); err != nil {
					t.Errorf("Do = %v, want nil", err)
				}
			})
		}
		go func() { _, _ = r.Lock(t.Context(), "a", redlock.WithWait(2500*time.Millisecond)) }()
		faketime.Advance(0)
		patient := r.LockAsync(r.Manager, "a")

		start := time.Now()
		r.Connect()
		r.MustExtend(lock, time.Minute)
		requirelock.Locked(t, r.Manager, "held", true)
		require.NoError(t, lock.Detach())
		lock, err := r.Resume(t.Context(), "held", lock.Token())
		require.NoError(t, err)
		r.MustUnlock(lock)
		require.Equal(t, "the time of the other calls", time.Since(start), 0)

		callers.Wait()
		<-patient
		require.Equal(t, "reports", reports.Load()-before, 0)
	}, redlock.WithHooks(redlock.Hooks{NodeDown: report, NodeRejected: report}))
}

// A caller that finds all permits being tried in the period waits too, and gets one if the others give up.
func TestGrace_Permits(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].StartEmpty()
		for range 2 {
			go func() { _, _ = r.TryLock(rig.WithTimeout(t, time.Second), "a", redlock.WithPermits(2)) }()
			faketime.Advance(rig.GraceRetry)
		}
		_, err := r.TryLock(t.Context(), "a", redlock.WithPermits(2))
		require.NoError(t, err)
	})
}

// A call without WithWait gives up on a server that keeps restarting.
func TestGrace_CrashLoop(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for i := range 15 {
			defer time.AfterFunc(time.Duration(i+1)*time.Second+time.Millisecond, r.Nodes[0].Start).Stop()
		}
		r.Nodes[0].Start()
		start := time.Now()
		_, err := r.Lock(t.Context(), "a")
		require.ErrorContains(t, err, graceCause)
		require.Equal(t, "the wait", time.Since(start), 10*time.Second)
	})
}

// Callers that wait for two young nodes leave the third alone, and all of them succeed.
func TestGrace_NoFlood(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		const callers = 500
		rig.Each(r.Nodes[:2], (*fakeredis.Node).StartEmpty)
		r.Connect()
		var calls errgroup.Group
		for i := range callers {
			calls.Go(func() error { return r.Do(t.Context(), fmt.Sprint(i), rig.NoWork) })
		}
		faketime.Advance(rig.GraceRetry / 2)
		before := r.Nodes[2].Received()
		faketime.Advance(rig.MaxGrace - rig.GraceRetry)
		require.Between(t, "commands during the wait", r.Nodes[2].Received()-before, 0, 12) // for heartbeats
		require.NoError(t, calls.Wait())
	})
}

// The log has one line for each period that withholds an acquire, and none for the others.
func TestGrace_Log(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		var log strings.Builder
		m := r.NewManager(r.Config, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		for i, acquires := range []bool{true, false, true} {
			r.Nodes[0].Start()
			if !acquires {
				faketime.Advance(2 * rig.MaxGrace)
				require.NoError(t, m.Ping(t.Context()))
				faketime.Advance(2 * rig.MaxGrace)
			}
			timeLock(r, m)
			require.Equal(t, "lines", strings.Count(log.String(), "node is in its grace period"), i/2+1)
		}
	})
}

// A quorum with one young node does not pause, and repairs each new lock there at once.
func TestGrace_Minority(t *testing.T) {
	t.Parallel()
	forEachKind(t, 3, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		r.Nodes[0].StartEmpty()
		start := time.Now()
		lock := r.MustLock(r.Manager, "a", opts...)
		require.Equal(t, "the wait", time.Since(start), 0)
		r.RequireKeys(lock.Resource(), 3)
		_, err := r.NewManager(redlock.Config{}).TryLock(t.Context(), lock.Resource())
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Equal(t, "the wait of a rival", time.Since(start), 0)
	})
}

// Contended calls are as fast with one young node as with one that is down.
func TestGrace_Contention(t *testing.T) {
	t.Parallel()
	measure := func(fault func(*fakeredis.Node)) (took time.Duration) {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.SetRoundTrip(rig.RTT)
			rig.Each(r.Nodes, func(n *fakeredis.Node) { n.SetJitter(rig.RTT) })
			fault(r.Nodes[0])
			var managers []*redlock.Manager
			for range 4 {
				managers = append(managers, r.NewManager(redlock.Config{}))
				require.NoError(t, managers[len(managers)-1].Ping(t.Context()))
			}
			start := time.Now()
			for round := range 40 {
				var callers sync.WaitGroup
				for _, m := range managers {
					callers.Go(func() { _, _ = m.TryLock(t.Context(), fmt.Sprint(round)) })
				}
				callers.Wait()
			}
			took = time.Since(start)
		})
		return took
	}
	// The backoff is random. A pause in one round of five would double the time.
	young, down := measure((*fakeredis.Node).Start), measure((*fakeredis.Node).Kill)
	require.Between(t, "the time with a young node", young, 0, 2*down)
}

// Admit ends the period for its manager, but neither for another one, nor for a later server.
func TestGrace_Admit(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			rig.OnBothTransports(t, n, func(t *testing.T, r *rig.Rig) {
				for range 2 { // before the first connection, and with an old one
					rig.Each(r.Nodes, (*fakeredis.Node).StartEmpty)
					require.NoError(t, r.Admit(t.Context()))
					require.Equal(t, "the wait after Admit", timeLock(r, r.Manager), 0)
					waited := timeLock(r, r.NewManager(redlock.Config{}))
					rig.RequireAtLeast(t, "the wait of another manager", waited, rig.FailoverGrace)
				}
				rig.Each(r.Nodes, (*fakeredis.Node).StartEmpty)
				rig.RequireAtLeast(t, "the wait for a later server", timeLock(r, r.Manager), rig.FailoverGrace)
			})
		})
	}
}

// Admit does not end the period of a server that restarts while it waits for another node.
func TestGrace_RestartDuringAdmit(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{time.Second, 2500 * time.Millisecond} {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				r.Nodes[2].Blackhole(true)
				admitted := make(chan error, 1)
				go func() { admitted <- r.Admit(t.Context()) }()
				faketime.Advance(delay)
				rig.Each(r.Nodes[:2], (*fakeredis.Node).StartEmpty)
				// An attempt can fail, if its ping meets another dead connection while the third node is silent.
				start := time.Now()
				require.NoError(t, r.Do(t.Context(), "a", rig.NoWork, redlock.WithWait(time.Minute)))
				rig.RequireAtLeast(t, "the wait", time.Since(start), rig.FailoverGrace)
				require.NoError(t, <-admitted)
			})
		})
	}
}

// With a restart guard, an admitted server has no grace period.
func TestGrace_Guard(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{RestartGuard: time.Minute}
	rig.OnBothTransportsWith(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Start()
		require.NoError(t, r.Admit(t.Context()))
		require.Equal(t, "the wait", timeLock(r, r.NewManager(cfg)), 0)
	})
}

// Every kind of lock that a majority has lost ends before a rival can acquire it, and is not written back.
func TestGrace_LostLock(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			forEachKind(t, n, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
				lock := r.MustLock(r.Manager, "a", opts...)
				faketime.Advance(999 * time.Millisecond) // gives the shortest period
				rig.Each(r.Nodes, (*fakeredis.Node).StartEmpty)
				faketime.Advance(noticeTime)
				require.ErrorIs(t, lock.Err(), redlock.ErrLost)
				r.RequireKeys(lock.Resource(), 0)
			})
		})
	}
}

// A holder also finds a restart in time if the old server has not closed its connection.
func TestGrace_SilentRestart(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for phase := range 10 {
			lock := r.MustLock(r.Manager, "a")
			faketime.Advance(time.Duration(phase)*330*time.Millisecond + time.Millisecond)
			r.Nodes[0].DropConnections()
			r.Nodes[0].StartEmpty()
			faketime.Advance(rig.FailoverGrace)
			require.ErrorIs(t, lock.Err(), redlock.ErrLost)
		}
	})
}

// A lock on a bare majority ends when one of its nodes loses it, even if the node that never had it does not reply.
func TestGrace_BareMajority(t *testing.T) {
	t.Parallel()
	forEachKind(t, 3, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		r.Nodes[2].Kill()
		r.Connect()
		faketime.Advance(5 * time.Second) // a client has given up dialing
		lock := r.MustLock(r.Manager, "a", opts...)
		faketime.Advance(rig.GraceRetry)
		r.Nodes[0].StartEmpty()
		faketime.Advance(rig.FailoverGrace)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
		faketime.Advance(lock.TTL()) // the last key of a caller-chosen token is left to expire
	})
}

// Every kind of lock survives a restart that keeps the data, and a rolling restart of three empty servers.
func TestGrace_Survival(t *testing.T) {
	t.Parallel()
	forEachKind(t, 3, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		lock := r.MustLock(r.Manager, "a", opts...)
		rig.Each(r.Nodes, (*fakeredis.Node).Start)
		for _, n := range r.Nodes {
			faketime.Advance(noticeTime)
			n.StartEmpty()
		}
		faketime.Advance(noticeTime)
		requirelock.Held(t, lock)
		r.RequireKeys(lock.Resource(), 3)
	})
}

// A key that the new server has from before an extension is prolonged, so that it does not expire under its holder.
func TestGrace_OldSnapshot(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{"extended": nil, "no expiry": {redlock.WithNoExpiry()}} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a", opts...)
				_ = lock.Extend(t.Context(), time.Hour)
				until := lock.Until()
				r.Nodes[0].StartEmpty()
				r.Nodes[0].Set("a", lock.Token(), 2*time.Second)
				faketime.Advance(time.Minute)
				requirelock.Taken(t, r.NewManager(redlock.Config{}), "a")
				requirelock.Held(t, lock)
				require.Equal(t, "Until", lock.Until(), until)
			})
		})
	}
}

// The check covers the time that an extension in flight adds by the vote of the previous server.
func TestGrace_ExtensionInFlight(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[2].Kill()
		r.Nodes[1].SetDelay(0, 500*time.Millisecond)
		time.AfterFunc(100*time.Millisecond, func() {
			r.Nodes[0].StartEmpty()
			r.Nodes[0].Set("a", lock.Token(), 9*time.Second)
		})
		r.MustExtend(lock, time.Hour)
		faketime.Advance(time.Minute)
		require.Equal(t, "the key on the new server", r.Nodes[0].Get("a"), lock.Token())
	})
}

// A check that gets no answer is repeated.
func TestGrace_CheckRepeated(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
		r.Nodes[0].FailWith("evalsha", "BUSY Redis is busy running a script")
		r.Nodes[0].StartEmpty()
		faketime.Advance(time.Minute)
		require.Equal(t, "Valid without an answer", lock.Valid(), true)
		r.Nodes[0].FailWith("evalsha", "")
		faketime.Advance(time.Second + rig.GraceRetry)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
	})
}

// Close does not wait for a check that gets no answer.
func TestGrace_CloseDuringCheck(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		r.Nodes[0].Start()
		r.Nodes[0].OnCommand(rig.When("EVAL", fakeredis.Action{Delay: time.Hour}))
		faketime.Advance(noticeTime)
		start := time.Now()
		require.ErrorContains(t, r.Close(t.Context()), "keys are unconfirmed")
		require.Between(t, "the time of Close", time.Since(start), 0, 2*time.Second)
	})
}

// The vote of a server that is replaced during the call counts neither for an acquire nor for Resume.
func TestGrace_VoteInFlight(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(r *rig.Rig) (*redlock.Lock, error){
		"TryLock": func(r *rig.Rig) (*redlock.Lock, error) {
			r.Nodes[2].Set("a", "theirs", time.Minute)
			return r.TryLock(r.T.Context(), "a")
		},
		"Resume": func(r *rig.Rig) (*redlock.Lock, error) {
			r.SetKeys(time.Minute, time.Minute)
			return r.Resume(r.T.Context(), "a", "mine")
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransportsWith(t, 3, redlock.Config{NodeTimeout: 2 * time.Second}, func(t *testing.T, r *rig.Rig) {
				r.Connect()
				faketime.Advance(time.Second)
				r.Nodes[1].SetDelay(0, 1500*time.Millisecond)
				time.AfterFunc(50*time.Millisecond, func() {
					r.Nodes[0].StartEmpty()
					r.Nodes[0].Set("a", "theirs", time.Minute)
				})
				if lock, err := call(r); err == nil {
					t.Errorf("got %v, which only one node has", lock)
				}
			})
		})
	}
}

// A server that is replaced without having voted costs an acquire nothing. A voided attempt would take another round
// trip, and its keys would refuse rivals although nobody holds the lock.
func TestGrace_NonVoterReplaced(t *testing.T) {
	t.Parallel()
	rig.OnBothTransportsWith(t, 3, redlock.Config{NodeTimeout: 2 * time.Second}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		faketime.Advance(time.Second)
		const roundTrip = 1500 * time.Millisecond
		r.Nodes[1].SetDelay(0, roundTrip)
		r.Nodes[0].StartEmpty()
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "the time", time.Since(start), roundTrip)
	})
}

// A client's pool reconnects silently. A grant from the new server does not count, however recent the last INFO is.
func TestGrace_SilentReconnect(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]time.Duration{"INFO follows": time.Second, "INFO is recent": 0},
		func(t *testing.T, r *rig.Rig, idle time.Duration) {
			client := r.NewClient(redis.Options{})
			m := r.NewManager(rig.OnClient(client))
			timeLock(r, m)
			faketime.Advance(idle)
			var restart sync.Once
			client.AddHook(rig.BeforeEach(func(redis.Cmder) {
				// As if the pool had dialed, and another manager had loaded the scripts.
				restart.Do(func() { r.Nodes[0].SetRunID("restarted") })
			}))
			rig.RequireAtLeast(t, "the wait", timeLock(r, m), rig.FailoverGrace)
		})
}

// Calls in several pipelines that meet a new server all release their keys, which a caller-chosen token depends on.
func TestGrace_PipelinesInFlight(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(20 * time.Millisecond)
		for round := range 3 { // the first two fill the pool
			if round == 2 {
				faketime.Advance(time.Minute)
				r.Nodes[0].SetRunID("restarted")
			}
			var callers sync.WaitGroup
			for i := range 4 {
				callers.Go(func() {
					faketime.Sleep(time.Duration(i) * 3 * time.Millisecond)
					if err := r.Do(t.Context(), fmt.Sprint(i), rig.NoWork, rig.JobToken, redlock.WithWait(0)); err != nil {
						t.Errorf("Do = %v, want nil", err)
					}
				})
			}
			callers.Wait()
		}
	})
}

// A client sees INFO server with each acquire, and the whole check once a second. By URI, only a held lock costs any.
func TestGrace_InfoRate(t *testing.T) {
	t.Parallel()
	type rates struct{ oneLock, manyLocks, heldLock int }
	test := func(want rates) func(*testing.T, *rig.Rig) {
		return func(t *testing.T, r *rig.Rig) {
			r.Connect()
			r.SetRoundTrip(100 * time.Microsecond)
			infos := func(f func()) int {
				faketime.Advance(time.Minute + 100*time.Millisecond)
				before := rig.CountCommands(r.Nodes[0], "INFO")
				f()
				return rig.CountCommands(r.Nodes[0], "INFO") - before
			}
			require.Equal(t, "for one lock", infos(func() { timeLock(r, r.Manager) }), want.oneLock)
			require.Equal(t, "for 100 locks in 20ms", infos(func() {
				for range 100 {
					timeLock(r, r.Manager)
				}
			}), want.manyLocks)
			r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
			require.Equal(t, "for a lock in 10s", infos(func() { faketime.Advance(10 * time.Second) }), want.heldLock)
		}
	}
	rig.Bubble(t, 1, redlock.Config{}, test(rates{0, 0, 40}))
	rig.OnClients(t, 1, redlock.Config{}, test(rates{2, 101, 20}))
}

// On a slow network, the heartbeat keeps no call waiting for a connection, and still finds a restart.
func TestGrace_SlowHeartbeat(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const roundTrip = 300 * time.Millisecond
		lock := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
		r.SetRoundTrip(roundTrip)
		for i := range 20 {
			start := time.Now()
			require.NoError(t, lock.Extend(t.Context(), 0))
			require.Equal(t, "the time of Extend", time.Since(start), roundTrip)
			faketime.Advance(time.Duration(i) * 130 * time.Millisecond)
		}
		r.Nodes[0].StartEmpty()
		r.SetRoundTrip(0)
		faketime.Advance(2 * time.Second)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
	})
}

package recipes_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// afterRestarts runs f for each trigger, by URI and through clients.
func afterRestarts(t *testing.T, f func(t *testing.T, n *network, run trigger)) {
	for _, onClients := range []bool{false, true} {
		t.Run(fmt.Sprint("client=", onClients), func(t *testing.T) {
			simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
				n.onClients = onClients
				f(t, n, run)
			})
		})
	}
}

// restartEmpty restarts all nodes without their data, and lets the managers by URI reconnect.
func (n *network) restartEmpty() {
	n.each((*fakeredis.Node).StartEmpty)
	faketime.Sleep(time.Second)
}

// A manager that has set or found a mark writes it to new servers, with its token and its remaining time. That keeps
// itself and others from repeating the run, with or without a guard.
func TestMark_Restart(t *testing.T) {
	for name, cfg := range map[string]redlock.Config{"default": {KeyPrefix: "app:"}, "guard": guarded} {
		for _, finds := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", finds=", finds), func(t *testing.T) {
				afterRestarts(t, func(t *testing.T, n *network, run trigger) {
					ctx, m := t.Context(), n.admitted(cfg)
					wantStart(t, true)(run(ctx, m, nil, work(0)))
					if finds {
						require.NoError(t, m.Close(ctx))
						m = n.start(cfg).m
						wantStart(t, false)(run(ctx, m, nil, fail))
					}
					isMark := func(key string) bool { return strings.Contains(key, "job:") }
					keys := n.nodes[0].Keys()
					key := keys[slices.IndexFunc(keys, isMark)]
					token, expiry := n.nodes[0].Get(key), time.Now().Add(n.nodes[0].PTTL(key))
					n.restartEmpty()
					if cfg.RestartGuard > 0 {
						faketime.Sleep(cfg.RestartGuard + 2*time.Second)
					}
					wantStart(t, false)(run(ctx, m, nil, fail))
					wantStart(t, false)(run(ctx, n.start(cfg).m, nil, fail))
					n.each(func(node *fakeredis.Node) {
						require.Equal(t, "the token", node.Get(key), token)
						require.Between(t, "the shift of the expiry", node.PTTL(key)-time.Until(expiry), -time.Second, time.Second)
					})
				})
			})
		}
	}
}

// A trigger that has waited for the end of a quarantine gives the other managers time to write their marks back.
func TestMark_WaitForQuarantine(t *testing.T) {
	for i := range time.Duration(4) {
		simulate(t, func(t *testing.T, n *network) {
			ctx, job := t.Context(), recipes.Job{Manager: n.admitted(guarded), Name: "job", Period: day}
			wantStart(t, true)(job.Run(ctx, work(0)))
			job.Manager = n.start(guarded).m
			require.NoError(t, job.Manager.Do(ctx, "a", work(0)))
			n.restartEmpty()
			faketime.Sleep(i * 370 * time.Millisecond)
			wantStart(t, false)(job.Run(ctx, fail, redlock.WithWait(5*time.Minute)))
		})
	}
}

// A run by hand and a backfill do not displace the mark of the current period.
func TestMark_RestartAfterOtherRun(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ctx, job := t.Context(), recipes.Job{Manager: n.manager(), Name: "job", Period: day}
		wantStart(t, true)(job.Run(ctx, work(0)))
		wantStart(t, true)(job.RunKey(ctx, "by hand", work(0)))
		wantStart(t, true)(job.RunAt(ctx, time.Now().Add(-day), work(0)))
		n.restartEmpty()
		wantStart(t, false)(job.Run(ctx, fail))
		wantStart(t, false)(job.RunKey(ctx, "by hand", fail))
	})
}

// A mark is not written back if the manager has removed it, or has found it during a run that then did not start.
func TestMark_RestartAfterRemoval(t *testing.T) {
	afterRestarts(t, func(t *testing.T, n *network, run trigger) {
		ctx, m, witness := t.Context(), n.manager(), n.manager()
		err := errOf(run(ctx, m, nil, func(context.Context, *redlock.Lock) error {
			wantStart(t, false)(run(ctx, witness, nil, fail))
			return recipes.ErrNotStarted
		}))
		require.ErrorIs(t, err, recipes.ErrNotStarted)
		n.restartEmpty()
		for _, other := range []*redlock.Manager{m, witness} { // on a client, that finds the new servers
			require.NoError(t, other.Do(ctx, "a", work(0)))
		}
		wantStart(t, true)(run(ctx, m, nil, work(0)))

		faketime.Sleep(time.Second)
		require.NoError(t, m.ForceUnlock(ctx, n.nodes[0].Keys()[0]))
		n.restartEmpty()
		wantStart(t, true)(run(ctx, m, nil, work(0)))
	})
}

// A mark that a running server has lost does not come back, so the run can start again.
func TestMark_Flushed(t *testing.T) {
	afterRestarts(t, func(t *testing.T, n *network, run trigger) {
		m := n.manager()
		for range 2 {
			wantStart(t, true)(run(t.Context(), m, nil, work(0)))
			n.each((*fakeredis.Node).FlushAll)
			n.each((*fakeredis.Node).KillClients)
			faketime.Sleep(time.Second)
		}
	})
}

// The manager overwrites no key, and tries again while the grace period lasts.
func TestMark_KeyOccupied(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		wantStart(t, true)(triggers["Once"](t.Context(), n.manager(), nil, work(0)))
		const key = "job:period"
		token := n.nodes[0].Get(key)
		n.each((*fakeredis.Node).StartEmpty)
		n.nodes[0].Set(key, "rival", 1500*time.Millisecond)
		n.nodes[1].Set(key, "rival", 5*time.Second)
		faketime.Sleep(4 * time.Second)
		require.Equal(t, "the key that was occupied briefly", n.nodes[0].Get(key), token)
		require.Equal(t, "the other key", n.nodes[1].Get(key), "rival")
		faketime.Sleep(time.Minute)
		require.Equal(t, "the other key after the period", n.nodes[1].Get(key), "")
	})
}

// A manager remembers the latest run of 1,024 jobs. One for each message does not displace those with a period.
func TestMark_MemoryLimit(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.nodes = n.nodes[:1]
		ctx, m := t.Context(), n.manager()
		daily := recipes.Job{Manager: m, Name: "job", Period: day}
		hourly := recipes.Job{Manager: m, Name: "job", Period: time.Hour}
		for _, job := range []recipes.Job{daily, hourly} {
			wantStart(t, true)(job.Run(ctx, work(0)))
		}
		start := time.Now()
		faketime.Sleep(time.Hour)
		wantStart(t, true)(hourly.Run(ctx, work(0)))
		wantStart(t, false)(hourly.RunAt(ctx, start, fail)) // an earlier run does not displace the latest
		for i := range 1100 {
			wantStart(t, true)(recipes.Job{Manager: m, Name: fmt.Sprint("message", i)}.RunKey(ctx, "key", work(0)))
		}
		n.restartEmpty()
		require.Equal(t, "marks", len(n.nodes[0].Keys()), 1024)
		for _, job := range []recipes.Job{daily, hourly} {
			wantStart(t, false)(job.Run(ctx, fail))
		}
	})
}

// Messages displace only each other from the manager's memory, and make room for any other run.
func TestMark_MessagesYield(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		n.nodes = n.nodes[:1]
		n.nodes[0].SetDelay(0, 0) // the node visits every key whenever time has passed
		ctx, m := t.Context(), n.manager()
		monthly := func(i int) recipes.Job { return recipes.Job{Manager: m, Name: fmt.Sprint("invoices:", i)} }
		message := func(i int, fn job) (bool, error) {
			id := fmt.Sprint("evt_", i)
			return recipes.Job{Manager: m, Name: "webhook:" + id}.RunKey(ctx, id, fn)
		}
		const jobs, messages = 100, 1500
		for i := range messages {
			if i%(messages/jobs) == 0 {
				wantStart(t, true)(monthly(i/(messages/jobs)).RunKey(ctx, "january", work(0)))
			}
			wantStart(t, true)(message(i, work(0)))
		}
		n.restartEmpty()
		for i := range jobs {
			wantStart(t, false)(monthly(i).RunKey(ctx, "january", fail))
		}
		wantStart(t, false)(message(messages-1, fail))
		require.Equal(t, "marks", len(n.nodes[0].Keys()), 1024)
	})
}

// The mark of a Once that gives up at once does not come back, although another trigger has found it before the run
// lock was acquired.
func TestMark_OnceGivesUp(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		ctx, witness := t.Context(), every(day, n.manager())
		once := every(day, n.manager())
		require.NoError(t, witness.Manager.Ping(ctx))
		once.MarkManager = n.start(redlock.Config{}, redlock.WithHooks(redlock.Hooks{
			Acquired: func(redlock.LockEvent) { wantStart(t, false)(witness.Do(ctx, fail)) },
		})).m
		require.ErrorIs(t, errOf(once.Do(ctx, notStarted)), recipes.ErrNotStarted)
		faketime.Sleep(time.Second)
		n.each((*fakeredis.Node).Start)
		require.NoError(t, witness.Manager.Do(ctx, "a", work(0)))
		wantStart(t, true)(witness.Do(ctx, work(0)))
	})
}

// Without INFO there is no grace period, but a trigger still does not overtake the mark that its manager writes back.
func TestMark_RestartWithoutInfo(t *testing.T) {
	for name, run := range allTriggers() {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				n.each(func(node *fakeredis.Node) { node.Deny("info") })
				ctx, m := t.Context(), n.start(redlock.Config{}, redlock.WithLogger(slog.New(slog.DiscardHandler))).m
				wantStart(t, true)(run(ctx, m, nil, work(0)))
				n.each((*fakeredis.Node).Kill)
				require.ErrorIs(t, m.Ping(ctx), redlock.ErrNoQuorum)
				n.each(func(node *fakeredis.Node) {
					node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
						if strings.Contains(fmt.Sprint(c.Args), ":cleared:") {
							a.Reply = "-ERR try again\r\n" // that delays the write-back for a second
						}
						return a
					})
					node.StartEmpty()
				})
				require.Eventually(t, func() error { return m.Ping(ctx) }) // a Once does not wait through an outage
				wantStart(t, false)(run(ctx, m, nil, fail))
			})
		})
	}
}

// Without INFO, a dead node does not delay the write-back, which is all that keeps another process from the run.
func TestMark_RestartBesideDeadNode(t *testing.T) {
	simulateEach(t, allTriggers(), func(t *testing.T, n *network, run trigger) {
		n.each(func(node *fakeredis.Node) { node.Deny("info") })
		ctx, quiet := t.Context(), redlock.WithLogger(slog.New(slog.DiscardHandler))
		wantStart(t, true)(run(ctx, n.start(redlock.Config{}, quiet).m, nil, work(0)))
		n.nodes[0].Kill()
		faketime.Sleep(5 * time.Second)
		n.nodes[1].StartEmpty()
		n.nodes[2].StartEmpty()
		faketime.Sleep(900 * time.Millisecond) // the manager has reconnected
		wantStart(t, false)(run(ctx, n.start(redlock.Config{}, quiet).m, nil, fail))
	})
}

// A Once that gives up leaves its record even if a node has a bad setting. With a bad argument, it leaves no key.
func TestMark_OnceRecord(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		require.ErrorAs[*redlock.ConfigError](t, errOf(every(day, n.manager()).Do(t.Context(), fail, redlock.WithTTL(-1))))
		n.wantKeys("")
		n.hold("job")
		n.nodes[2].SetPassword("secret")
		require.ErrorIs(t, errOf(every(day, n.manager()).Do(timeout(t, 5*time.Second), fail)), context.DeadlineExceeded)
		faketime.Sleep(time.Second)
		require.Equal(t, "the record exists", strings.Contains(fmt.Sprint(n.nodes[0].Keys()), "job:period:cleared:"), true)
	})
}

package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

const statusKey = "job:run::status"

// statusOf returns the status of "job", once the records that are under way have arrived.
func statusOf(t *testing.T, m *redlock.Manager) recipes.Status {
	t.Helper()
	faketime.Sleep(5 * roundTrip)
	status, err := recipes.Job{Manager: m, Name: "job"}.Status(t.Context())
	require.NoError(t, err)
	return status
}

// wantStatus checks the ID and the state of the last run, the ID of the last success, and the failures.
func wantStatus(t *testing.T, m *redlock.Manager, want string) {
	t.Helper()
	s := statusOf(t, m)
	got := fmt.Sprintf("%s %s, success %q, failures %d",
		s.LastRun.ID, s.LastRun.State, s.LastSuccess.ID, s.ConsecutiveFailures)
	require.Equal(t, "the status", got, want)
}

// runKey runs the daily job for a key.
func runKey(t *testing.T, m *redlock.Manager, key string, fn job) error {
	return errOf(periodic(day, m).RunKey(t.Context(), key, fn))
}

// countStatus applies an action to a node's commands for the status, and counts them.
func countStatus(node *fakeredis.Node, action fakeredis.Action) *atomic.Int32 {
	count := new(atomic.Int32)
	node.OnCommand(func(c fakeredis.Command) fakeredis.Action {
		if !slices.Contains(c.Args, statusKey) {
			return fakeredis.Action{}
		}
		count.Add(1)
		return action
	})
	return count
}

// onStatus applies an action to the commands for the status.
func onStatus(action fakeredis.Action) func(*fakeredis.Node) {
	return func(node *fakeredis.Node) { countStatus(node, action) }
}

var (
	denial     = fakeredis.Action{Reply: "-NOPERM No permissions to access a key\r\n"}
	denyStatus = onStatus(denial)
)

func allowAll(node *fakeredis.Node) { node.OnCommand(nil) }

// onOneAndThree runs f on one node and on three, by URI and through clients.
func onOneAndThree(t *testing.T, f func(*testing.T, *network)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				n.nodes = n.nodes[:nodes]
				f(t, n)
			})
		})
	}
}

// Another process sees a run in progress and its success, with their owner and times.
func TestStatus_Success(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, n *network) {
		reader := n.manager()
		require.Equal(t, "the status of an unknown job", statusOf(t, reader), recipes.Status{})
		for _, atLeastOnce := range []bool{false, true} {
			job := periodic(time.Hour, n.start(redlock.Config{Owner: "web 1"}).m)
			job.AtLeastOnce = atLeastOnce
			var want recipes.Run
			wantStart(t, true)(job.Run(t.Context(), func(ctx context.Context, _ *redlock.Lock) error {
				want, _ = recipes.RunFromContext(ctx)
				want.StartedAt = want.StartedAt.UTC()
				require.Equal(t, "the run in progress", statusOf(t, reader).LastRun, want)
				want.EndedAt, want.State = time.Now().UTC(), recipes.Succeeded
				return nil
			}))
			require.Equal(t, "the owner", want.Owner, "web 1")
			require.Equal(t, "the status", statusOf(t, reader), recipes.Status{LastRun: want, LastSuccess: want})
			faketime.Sleep(time.Hour)
		}
	})
}

// An error, ErrNotStarted and a panic count as failures until the next success. No text of an error is stored.
func TestStatus_Failures(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, n *network) {
		m, reader := n.manager(), n.manager()
		require.NoError(t, runKey(t, m, "a\xff\"", work(0)))
		for i, fn := range []job{fail, fail, notStarted, func(context.Context, *redlock.Lock) error { panic(errJob) }} {
			func() {
				defer func() { _ = recover() }()
				_ = runKey(t, m, fmt.Sprint(i), fn)
			}()
			wantStatus(t, reader, fmt.Sprintf(`%d failed, success "a\xff\"", failures %d`, i, i+1))
			require.Equal(t, "it has an end", statusOf(t, reader).LastRun.EndedAt.IsZero(), false)
		}
		stored := n.nodes[0].Do("ZRANGE", statusKey, "0", "-1")
		for _, secret := range []string{errJob.Error(), "@"} { // the second is in every generated token
			require.Equal(t, secret+" is in "+stored, strings.Contains(stored, secret), false)
		}
		require.NoError(t, runKey(t, m, "b", work(0)))
		wantStatus(t, reader, `b succeeded, success "b", failures 0`)
	})
}

// A run whose process is killed is interrupted once its lock has expired, even if someone else has the lock by then.
// Two in turn count as two failures.
func TestStatus_Interrupted(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, n *network) {
		reader := n.manager()
		for i := range 2 {
			p := n.start(redlock.Config{Owner: "web"})
			done := background(func() error { return runKey(t, p.m, fmt.Sprint(i), work(day)) })
			faketime.Sleep(time.Second)
			p.host.Crash()
			wantStatus(t, reader, fmt.Sprintf(`%d running, success "", failures %d`, i, i))
			require.ErrorIs(t, <-done, redlock.ErrExpired)
			faketime.Sleep(time.Second)
			wantStatus(t, reader, fmt.Sprintf(`%d interrupted, success "", failures %d`, i, i+1))
		}
		n.hold("job")
		wantStatus(t, reader, `1 interrupted, success "", failures 2`)
	})
}

// A run with a caller-chosen token, whose lock names no owner, is not taken for interrupted.
func TestStatus_GivenToken(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		wantStart(t, true)(periodic(day, n.manager()).RunKey(t.Context(), "a", func(context.Context, *redlock.Lock) error {
			wantStatus(t, n.manager(), `a running, success "", failures 0`)
			return nil
		}, redlock.WithToken("mine")))
	})
}

// While short runs pass between three managers, a reader never sees an interruption or a failure.
func TestStatus_Polling(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, n *network) {
		n.each(func(node *fakeredis.Node) { node.SetJitter(roundTrip) })
		var next atomic.Int64
		var machines errgroup.Group
		for i := range 3 {
			job := periodic(day, n.start(redlock.Config{Owner: fmt.Sprint("web", i)}).m)
			job.Retention = time.Second // the node visits every key whenever time has passed
			machines.Go(func() (err error) {
				for key := next.Add(1); err == nil && key <= int64(*periods); key = next.Add(1) {
					_, err = job.RunKey(t.Context(), fmt.Sprint(key), work(time.Duration(key%4)*roundTrip))
				}
				return err
			})
		}
		done := background(machines.Wait)
		seen := make(map[recipes.RunState]bool)
		for job := periodic(0, n.manager()); len(done) == 0; {
			status, err := job.Status(t.Context())
			require.NoError(t, err)
			require.Equal(t, "failures", status.ConsecutiveFailures, 0)
			seen[status.LastRun.State] = true
		}
		require.NoError(t, <-done)
		delete(seen, "")
		require.Equal(t, "the states", fmt.Sprint(seen), "map[running:true succeeded:true]")
	})
}

// The status is right while one of three nodes hangs, is empty or is behind.
func TestStatus_Minority(t *testing.T) {
	for name, fault := range map[string]func(*testing.T, *network, *redlock.Manager){
		"hangs": func(t *testing.T, n *network, m *redlock.Manager) {
			n.nodes[0].Pause()
			t.Cleanup(n.nodes[0].Resume)
			require.ErrorIs(t, runKey(t, m, "b", fail), errJob)
		},
		"empty": func(t *testing.T, n *network, m *redlock.Manager) {
			require.ErrorIs(t, runKey(t, m, "b", fail), errJob)
			faketime.Sleep(time.Second)
			n.nodes[0].FlushAll()
		},
		"behind": func(t *testing.T, n *network, m *redlock.Manager) {
			denyStatus(n.nodes[0])
			require.ErrorIs(t, runKey(t, m, "b", fail), errJob)
			faketime.Sleep(time.Second)
			allowAll(n.nodes[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				n.nodes[0].SetDelay(0, 0) // so its reply is always among the first
				m := n.manager()
				require.NoError(t, runKey(t, m, "a", work(0)))
				fault(t, n, m)
				wantStatus(t, n.manager(), `b failed, success "a", failures 1`)
				require.ErrorIs(t, runKey(t, m, "c", fail), errJob)
				wantStatus(t, n.manager(), `c failed, success "a", failures 2`)
			})
		})
	}
}

// A record that arrives after a later one changes nothing.
func TestStatus_LateRecord(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		require.ErrorIs(t, runKey(t, m, "a", fail), errJob)
		late := slices.DeleteFunc(n.nodes[0].Commands(), func(c fakeredis.Command) bool {
			return !slices.Contains(c.Args, statusKey) || !strings.Contains(fmt.Sprint(c.Args), `"id":"a"`)
		})
		require.Equal(t, "records", len(late), 2)
		require.NoError(t, runKey(t, m, "b", work(0)))
		for _, c := range late {
			n.each(func(node *fakeredis.Node) {
				reply := node.Do(append([]string{"EVAL", scripts.Status}, c.Args[1:]...)...)
				require.Equal(t, "it has found the later one, in "+reply, strings.Contains(reply, `"id":"b"`), true)
			})
		}
		wantStatus(t, m, `b succeeded, success "b", failures 0`)
	})
}

// A run follows a version from a clock that was an hour ahead.
func TestStatus_ClockAhead(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		n.each(func(node *fakeredis.Node) {
			node.Do("ZADD", statusKey, fmt.Sprint(time.Now().Add(time.Hour).UnixMicro()),
				`redlock-status:{"last":{"id":"a","state":"running"},"failures":0}`)
		})
		m := n.manager()
		require.ErrorIs(t, runKey(t, m, "b", fail), errJob)
		wantStatus(t, m, `b failed, success "", failures 2`)
	})
}

// A job runs although its status is denied or holds other data, and that data stays. Status returns an error.
func TestStatus_Unusable(t *testing.T) {
	for name, data := range map[string][]string{
		"denied": nil, "string": {"SET", statusKey, "data"}, "sorted set": {"ZADD", statusKey, "1", "data"},
		"larger set": {"ZADD", statusKey, "1", "redlock-status:{}", "2", "data"},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *network) {
				n.each(func(node *fakeredis.Node) {
					if data == nil {
						denyStatus(node)
					} else {
						node.Do(data...)
					}
				})
				dump := func() string {
					members := n.nodes[0].Do("ZRANGE", statusKey, "0", "-1", "WITHSCORES")
					return fmt.Sprint(n.nodes[0].Get(statusKey), members, n.nodes[0].PTTL(statusKey))
				}
				before, job := dump(), periodic(day, n.start(redlock.Config{}, redlock.WithHooks(redlock.Hooks{
					NodeRejected: func(e redlock.NodeEvent) { t.Error("a node is reported:", e.Err) },
				})).m)
				wantStart(t, true)(job.Run(t.Context(), work(0)))
				wantStart(t, false)(job.Run(t.Context(), fail))
				require.Equal(t, "the data", dump(), before)
				err := errOf(job.Status(t.Context()))
				if data == nil {
					require.ErrorContains(t, err, "NOPERM")
				} else {
					requirelock.ConfigError(t, err, "Name", statusKey, "holds data")
				}
			})
		})
	}
}

// A run whose function returns nil has succeeded, even if its mark cannot be set.
func TestStatus_NoMark(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		job := repeatable(n.manager())
		job.MarkManager = n.manager()
		_, err := job.RunKey(t.Context(), "a", func(ctx context.Context, _ *redlock.Lock) error {
			return job.MarkManager.Close(ctx)
		})
		require.ErrorContains(t, err, mayRepeat)
		wantStatus(t, job.Manager, `a succeeded, success "a", failures 0`)
	})
}

// A possible message, a run with permits, a Once and a trigger that runs nothing send no command for the status.
func TestStatus_NotRecorded(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ctx, m, commands := t.Context(), n.manager(), countStatus(n.nodes[0], fakeredis.Action{})
		wantStart(t, true)(periodic(0, m).RunKey(ctx, "a", work(0)))
		wantStart(t, false)(periodic(day, m).RunKey(ctx, "a", fail))
		wantStart(t, true)(periodic(day, m).Run(ctx, work(0), redlock.WithPermits(2)))
		wantStart(t, true)(every(day, m).Do(ctx, work(0)))
		require.Equal(t, "commands for the status", commands.Load(), 0)
		wantStart(t, true)(periodic(0, m).RunAt(ctx, time.Now(), work(0)))
		require.Equal(t, "those after RunAt", commands.Load() > 0, true)
	})
}

// The status lasts for 35 days, two periods or the retention, even beside a restart guard. It is not a lock.
func TestStatus_Key(t *testing.T) {
	type row struct{ period, retention, want time.Duration }
	simulateEach(t, map[string]row{
		"default": {time.Minute, 0, 35 * day}, "period": {30 * day, day, 60 * day}, "retention": {day, 90 * day, 90 * day},
	}, func(t *testing.T, n *network, row row) {
		ctx, cfg := t.Context(), guarded
		cfg.KeyPrefix = "lock:"
		job := recipes.Job{Manager: n.admitted(cfg), Name: "job", Period: row.period, Retention: row.retention}
		wantStart(t, true)(job.Run(ctx, work(0)))
		faketime.Sleep(5 * roundTrip)
		listing, err := job.Manager.ListAll(ctx, "")
		require.NoError(t, errors.Join(err, errOf(job.Manager.ForceUnlockAll(ctx, ""))))
		require.Equal(t, "listed keys", len(listing.Locks)+len(listing.Marks)+listing.Skipped, 1)
		require.Between(t, "the TTL", n.nodes[0].PTTL("lock:"+statusKey), row.want-time.Second, row.want)
	})
}

// Without a period, the status lasts for the retention, although a rival reads it when it gets the lock.
func TestStatus_NoPeriod(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		ctx, scheduled := t.Context(), time.Now()
		order := func(m *redlock.Manager) (bool, error) {
			return recipes.Job{Manager: m, Name: "job", Retention: time.Minute}.RunAt(ctx, scheduled, work(0))
		}
		n.setRoundTrip(distantRoundTrip)
		m, rival := n.newSample("near").m, n.newSample("far")
		// The run begins after the rival has looked for its mark, and ends before the rival's acquire arrives.
		n.each(func(node *fakeredis.Node) { rival.host.Path(node).SetDelay(0, 500*time.Millisecond) })
		skipped := background(func() error { return errOf(order(rival.m)) })
		wantStart(t, true)(order(m))
		reads := countStatus(n.nodes[0], fakeredis.Action{})
		require.NoError(t, <-skipped)
		require.Equal(t, "the rival's reads", reads.Load(), 1)
		require.Between(t, "the TTL", n.nodes[0].PTTL(statusKey), 55*time.Second, time.Minute)
		faketime.Sleep(70 * time.Second)
		n.wantKeys("")
	})
}

// A read renews the status to the time for which its job stores one, once a tenth of that is gone, but never
// shortens it.
func TestStatus_Renewal(t *testing.T) {
	type row struct {
		reader     recipes.Job
		left, want time.Duration
	}
	simulateEach(t, map[string]row{
		"old":       {recipes.Job{}, 31 * day, 35 * day},
		"recent":    {recipes.Job{}, 32 * day, 32 * day},
		"longer":    {recipes.Job{}, 90 * day, 90 * day},
		"period":    {recipes.Job{Period: 30 * day}, day, 60 * day},
		"retention": {recipes.Job{Retention: 2 * day}, day, 2 * day},
		"no expiry": {},
	}, func(t *testing.T, n *network, row row) {
		row.reader.Manager, row.reader.Name = n.manager(), "job"
		require.NoError(t, runKey(t, row.reader.Manager, "a", work(0)))
		faketime.Sleep(time.Second)
		node := n.nodes[0]
		if row.left == 0 {
			node.Do("PERSIST", statusKey)
		} else {
			node.Do("PEXPIRE", statusKey, fmt.Sprint(row.left.Milliseconds()))
		}
		require.NoError(t, errOf(row.reader.Status(t.Context())))
		faketime.Sleep(5 * roundTrip)
		require.Equal(t, "the key exists", node.Exists(statusKey), true)
		require.Between(t, "the TTL", node.PTTL(statusKey), row.want-time.Second, row.want)
	})
}

// A status that is read outlasts a quarter without a run.
func TestStatus_Quarterly(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, n *network) {
		m := n.manager()
		require.NoError(t, runKey(t, m, "Q1", work(0)))
		for range 13 {
			faketime.Sleep(5 * roundTrip)
			n.net.AdvanceClocks(7 * day)
			wantStatus(t, m, `Q1 succeeded, success "Q1", failures 0`)
		}
	})
}

// Status reports bad arguments, an outage and a closed manager.
func TestStatus_Errors(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *network) {
		ctx, job := t.Context(), periodic(day, n.manager())
		requirelock.ConfigError(t, errOf(recipes.Job{Name: "job"}.Status(ctx)), "Manager")
		requirelock.ConfigError(t, errOf(recipes.Job{Manager: job.Manager}.Status(ctx)), "Name")
		wantStart(t, true)(job.Run(ctx, work(0)))
		n.nodes[0].Kill()
		n.nodes[1].Kill()
		status, err := job.Status(ctx)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "the status", status, recipes.Status{})
		_ = job.Manager.Close(ctx) // it cannot confirm the release
		require.ErrorIs(t, errOf(job.Status(ctx)), redlock.ErrClosed)
	})
}

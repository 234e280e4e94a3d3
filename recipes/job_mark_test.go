package recipes_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

var guarded = redlock.Config{RestartGuard: 10 * time.Second}

// A trigger names the same run all day. marks is the MarkManager, and may be nil.
type trigger func(ctx context.Context, m, marks *redlock.Manager, fn job) (ran bool, err error)

var triggers = map[string]trigger{
	"Run": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Job{Manager: m, MarkManager: marks, Name: "job", Period: day}.Run(ctx, fn)
	},
	"RunAt": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Job{Manager: m, MarkManager: marks, Name: "job"}.RunAt(ctx, time.Now().Truncate(day), fn)
	},
	"RunKey": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Job{Manager: m, MarkManager: marks, Name: "job"}.RunKey(ctx, "key", fn)
	},
	"Once": func(ctx context.Context, m, marks *redlock.Manager, fn job) (bool, error) {
		return recipes.Once{Manager: m, MarkManager: marks, Name: "job", Period: day}.Do(ctx, fn)
	},
}

// allTriggers adds a job with AtLeastOnce, which has no mark while it runs.
func allTriggers() map[string]trigger {
	all := maps.Clone(triggers)
	all["AtLeastOnce"] = func(ctx context.Context, m, _ *redlock.Manager, fn job) (bool, error) {
		return repeatable(m).Run(ctx, fn)
	}
	return all
}

func notStarted(context.Context, *redlock.Lock) error { return recipes.ErrNotStarted }

// A job needs no second manager for a mark that outlasts the guard, or to remove one.
func TestMark_OutlastsGuard(t *testing.T) {
	for name, cfg := range map[string]redlock.Config{
		"default":   guarded,
		"short":     {TTL: 3 * time.Second, RestartGuard: 5 * time.Second},
		"AutoRenew": {RestartGuard: 10 * time.Second, AutoRenew: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
				m := n.admitted(cfg)
				require.ErrorIs(t, errOf(run(t.Context(), m, nil, notStarted)), recipes.ErrNotStarted)
				faketime.Sleep(5 * roundTrip)
				isRecord := func(key string) bool { return key == statusKey || strings.HasPrefix(key, "job:period:cleared:") }
				n.each(func(node *fakeredis.Node) {
					require.Equal(t, "keys", strings.Join(slices.DeleteFunc(node.Keys(), isRecord), " "), "redlock:{fence}")
				})
				wantStart(t, true)(run(t.Context(), m, nil, work(time.Minute)))
				faketime.Sleep(time.Minute)
				wantStart(t, false)(run(t.Context(), n.start(cfg).m, nil, fail))
			})
		})
	}
}

// A process with a MarkManager and one without see each other's marks.
func TestMark_MarkManager(t *testing.T) {
	for name, writer := range map[string]int{"written with it": 0, "written without it": 1} {
		t.Run(name, func(t *testing.T) {
			simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
				marks := []*redlock.Manager{n.manager(), nil}
				wantStart(t, true)(run(t.Context(), n.admitted(guarded), marks[writer], work(0)))
				faketime.Sleep(time.Minute)
				wantStart(t, false)(run(t.Context(), n.start(guarded).m, marks[1-writer], fail))
			})
		})
	}
}

// A run's lock stays guarded, so runs do not overlap after a loss of data that no manager has noticed.
func TestMark_RunLockGuarded(t *testing.T) {
	simulateEach(t, triggers, func(t *testing.T, n *network, run trigger) {
		first, second := n.start(guarded), n.admitted(guarded)
		err := errOf(run(t.Context(), first.m, nil, func(_ context.Context, lock *redlock.Lock) error {
			faketime.Sleep(5 * roundTrip)
			n.each(func(node *fakeredis.Node) { first.host.Path(node).Blackhole(true) }) // a renewal would notice
			n.each((*fakeredis.Node).FlushAll)
			err := errOf(run(timeout(t, time.Second), second, nil, func(context.Context, *redlock.Lock) error {
				t.Error("two runs overlap")
				return nil
			}))
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.NoError(t, lock.Err())
			return errJob
		}))
		require.ErrorIs(t, err, errJob)
	})
}

// A lock that a user requests stays guarded, even with the note of a mark.
func TestMark_NoteGuarded(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m, note := n.admitted(guarded), redlock.WithOwnerNote(recipes.MarkNote)
		requirelock.ConfigError(t, errOf(m.TryLock(t.Context(), "a", note, redlock.WithTTL(day))), "ttl")
		requirelock.ConfigError(t, errOf(periodic(day, m).Run(t.Context(), fail, note, redlock.WithTTL(day))), "ttl")
		require.NoError(t, m.Ping(t.Context()))
		n.each((*fakeredis.Node).FlushAll)
		require.ErrorIs(t, errOf(m.TryLock(t.Context(), "a", note)), redlock.ErrNoQuorum)
	})
}

// While the guard is being raised, a mark may last longer than the old guard.
func TestMark_RaisedGuard(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		old, raised := n.admitted(guarded), n.start(redlock.Config{RestartGuard: time.Minute}).m
		wantStart(t, true)(every(time.Minute, raised).Do(t.Context(), work(0)))
		wantStart(t, false)(every(time.Minute, old).Do(t.Context(), fail))
	})
}

// A trigger waits for the end of a quarantine, as through any outage.
func TestMark_Quarantine(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m, wait := n.start(guarded).m, redlock.WithWait(30*time.Second)
		for _, run := range []func(context.Context, job, ...redlock.LockOption) (bool, error){
			periodic(day, m).Run, every(day, m).Do,
		} {
			n.each((*fakeredis.Node).StartEmpty)
			start := time.Now()
			wantStart(t, true)(run(t.Context(), work(0), wait))
			require.Between(t, "the time to run", time.Since(start), guarded.RestartGuard, 13*time.Second)
		}
	})
}

// Nodes that have lost their data grant a mark before the run's lock starts their quarantine. The error then
// names the mark, and the manager removes it after the quarantine.
func TestMark_BeforeQuarantine(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		once := every(day, n.admitted(guarded))
		n.each((*fakeredis.Node).FlushAll)
		err := errOf(once.Do(t.Context(), fail))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, `release "job:period"`)
		faketime.Sleep(guarded.RestartGuard + 3*time.Second)
		wantStart(t, true)(once.Do(t.Context(), work(0)))
	})
}

// Data under the name of a mark is an error, and is left alone.
func TestMark_OtherData(t *testing.T) {
	simulateEach(t, map[string][]string{
		"string": {"SET", "monthly"}, "expiring": {"SET", "monthly", "EX", "864000"}, "empty": {"SET", ""},
		"long": {"SET", strings.Repeat("x", 2000)}, "list": {"RPUSH", "monthly"},
	}, func(t *testing.T, n *network, command []string) {
		for key, run := range map[string]recipe{"job:period": onceAnHour, "job:run:key": forKey} {
			for _, node := range n.nodes[:2] {
				node.Do(slices.Insert(slices.Clone(command), 1, key)...)
			}
			before := n.nodes[0].PTTL(key)
			err := run(t.Context(), n.manager(), fail)
			require.ErrorContains(t, require.ErrorAs[*redlock.ConfigError](t, err), key, "holds data", "KeyPrefix")
			require.Equal(t, key+" exists", n.nodes[0].Exists(key), true)
			require.Between(t, "the TTL of "+key, n.nodes[0].PTTL(key), before-time.Second, before)
		}
	})
}

// A mark counts although a minority has other data under its name, or the ACL hides its value.
func TestMark_PartlyReadable(t *testing.T) {
	simulateEach(t, map[string]func(*network, string){
		"data on one node": func(n *network, key string) { n.nodes[0].Set(key, "monthly", 0) },
		"no GETRANGE":      func(n *network, _ string) { n.each(func(node *fakeredis.Node) { node.Deny("getrange") }) },
	}, func(t *testing.T, n *network, prepare func(*network, string)) {
		for key, run := range map[string]recipe{"job:period": onceAnHour, "job:run:key": forKey} {
			prepare(n, key)
			require.ErrorIs(t, run(t.Context(), n.manager(), fail), errJob)
			require.NoError(t, run(t.Context(), n.manager(), fail))
		}
	})
}

// List reports marks apart from locks, and ForceUnlockAll spares them. ForceUnlock lets a run be repeated.
func TestMark_NotALock(t *testing.T) {
	simulateEach(t, map[string]string{"key prefix": "lock:", "none": ""}, func(t *testing.T, n *network, prefix string) {
		ctx, m := t.Context(), n.start(redlock.Config{KeyPrefix: prefix, Owner: "web"}).m
		require.ErrorIs(t, forKey(ctx, m, fail), errJob)
		require.ErrorIs(t, onceAnHour(ctx, m, fail), errJob)
		n.each(func(node *fakeredis.Node) { node.Set(prefix+"gocron:started:job", "gocron instance", time.Hour) })
		require.NoError(t, errOf(m.Lock(ctx, "job:run:lock")))
		require.NoError(t, errOf(m.Lock(ctx, "job:noted", redlock.WithOwnerNote(recipes.MarkNote))))
		for _, list := range []func(context.Context, string) (redlock.Listing, error){m.List, m.ListAll} {
			listing, err := list(ctx, "")
			require.NoError(t, err)
			require.Equal(t, "Locks", resources(listing.Locks), "job:noted job:run:lock")
			require.Equal(t, "Marks", resources(listing.Marks), "gocron:started:job job:period job:run:key")
		}
		for start, want := range map[string]int{"job": 2, "gocron": 0} {
			removed, err := m.ForceUnlockAll(ctx, start)
			require.NoError(t, err)
			require.Equal(t, "ForceUnlockAll", removed, want)
		}
		for _, other := range []string{"job:", "gocron:"} { // a key prefix that is a part of the name
			require.NoError(t, errOf(n.start(redlock.Config{KeyPrefix: prefix + other}).m.ForceUnlockAll(ctx, "")))
		}
		n.wantKeys(prefix + "gocron:started:job " + prefix + "job:period " + prefix + "job:run:key")
		require.NoError(t, forKey(ctx, m, fail))
		require.NoError(t, m.ForceUnlock(ctx, "job:run:key"))
		require.ErrorIs(t, forKey(ctx, m, fail), errJob)
	})
}

func resources(locks []redlock.ListedLock) string {
	var names []string
	for _, lock := range locks {
		names = append(names, lock.Resource)
	}
	return strings.Join(names, " ")
}

// Once does not release a live lock that has the name of its mark.
func TestMark_LiveLock(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		lock := n.hold("job:period")
		wantStart(t, false)(every(time.Minute, n.manager()).Do(t.Context(), fail))
		requirelock.Held(t, lock)
	})
}

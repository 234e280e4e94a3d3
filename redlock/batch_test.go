package redlock_test

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/fakeredis"
	"github.com/redlock-go/redlock/redlock"
)

// lockMany takes the resources 0 to 99.
func (r *rig) lockMany(opts ...redlock.LockOption) (locks []*redlock.Lock) {
	for i := range 100 {
		locks = append(locks, r.mustLock(r.Manager, strconv.Itoa(i), opts...))
	}
	return locks
}

// unlockAtOnce returns the error of each Unlock. On one core the callers are sure to meet.
func (r *rig) unlockAtOnce(locks []*redlock.Lock) []error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r.slowDown()
	errs := make([]error, len(locks))
	var callers sync.WaitGroup
	for i, lock := range locks {
		callers.Go(func() { errs[i] = lock.Unlock(r.t.Context()) })
	}
	callers.Wait()
	passTime(2 * trip)
	return errs
}

// keysInBatch is 0 for any other command.
func keysInBatch(c fakeredis.Command) (n int) {
	if strings.HasPrefix(c.Name, "EVAL") && c.Args[1] != "1" && c.Args[1] != "2" {
		n, _ = strconv.Atoi(c.Args[1])
	}
	return n
}

// batched counts the keys that a node was sent in batches.
func batched(node *fakeredis.Node) (n int) {
	for _, c := range node.Commands() {
		n += keysInBatch(c)
	}
	return n
}

func TestReleasesAtTheSameMomentShareAScriptAndEachHasItsOwnResult(t *testing.T) {
	test := func(t *testing.T, r *rig) {
		locks := r.lockMany(redlock.WithFence())
		for i := 0; i < len(locks); i += 2 {
			each(r.nodes, func(node *fakeredis.Node) { node.Set(strconv.Itoa(i), "thief", 0) })
		}
		for i, err := range r.unlockAtOnce(locks) {
			want, keys := error(nil), 0
			if i%2 == 0 {
				want, keys = redlock.ErrLost, 1
			}
			if r.mustHave(strconv.Itoa(i), keys); !errors.Is(err, want) {
				t.Errorf("lock %d: got %v", i, err)
			}
		}
		if n := batched(r.nodes[0]); n < 50 {
			t.Errorf("%d keys came in batches", n)
		}
	}
	bubble(t, 1, redlock.Config{}, test)
	onClients(t, 1, test)
}

func TestABatchWakesTheWaitersInEachNodesDatabase(t *testing.T) {
	cfg := redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", DB: 1}, {Host: "10.0.0.2", DB: 2}}}
	bubble(t, 2, cfg, func(t *testing.T, r *rig) {
		locks, other := r.lockMany(), r.manager(cfg)
		r.must(other.Ping(t.Context())) // a node is listened to once it is connected
		for _, lock := range locks[:30] {
			r.waitFor(other, lock.Resource())
		}
		passTime(trip)
		r.must(errors.Join(r.unlockAtOnce(locks)...))
		if n := len(other.Held()); n != 30 || batched(r.nodes[1]) <= 70 {
			t.Errorf("%d waiters have their lock, %d keys came in batches", n, batched(r.nodes[1]))
		}
	})
}

func TestABatchThatFailsLeavesNoKey(t *testing.T) {
	for name, row := range map[string]struct {
		reply func(keys int) string
		want  error
	}{
		"one key fails it": {func(int) string { return "-NOPERM no right to one of the keys\r\n" }, nil},
		"a proxy keeps the keys elsewhere": {
			func(n int) string { return fmt.Sprintf("$%d\r\n%s\r\n", n, strings.Repeat("0", n)) }, nil,
		},
		"the reply is another command's": {func(int) string { return ":1\r\n" }, redlock.ErrNoQuorum},
		"the reply is too short":         {func(int) string { return "$1\r\n1\r\n" }, redlock.ErrNoQuorum},
		"the reply is broken":            {func(int) string { return "?" }, redlock.ErrNoQuorum},
	} {
		bubble(t, 1, redlock.Config{TTL: time.Hour}, func(t *testing.T, r *rig) {
			var spoiled atomic.Bool
			r.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if n := keysInBatch(c); n > 0 {
					a.Reply = row.reply(n)
					spoiled.Store(true)
				}
				return a
			})
			if err := cmp.Or(r.unlockAtOnce(r.lockMany())...); !errors.Is(err, row.want) {
				t.Errorf("%s: got %v", name, err)
			}
			passTime(5 * time.Second)
			if left := r.nodes[0].Keys(); len(left) > 0 || !spoiled.Load() {
				t.Errorf("%s: %v are left; there was a batch: %v", name, left, spoiled.Load())
			}
		})
	}
}

func TestANodeThatHasForgottenItsScriptsGetsBatchesAgainAfterAPause(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		getsBatches := func() bool {
			before := batched(r.nodes[0])
			r.must(errors.Join(r.unlockAtOnce(r.lockMany())...))
			return batched(r.nodes[0]) > before
		}
		r.connected()
		r.nodes[0].ScriptFlush()
		if !getsBatches() || getsBatches() {
			t.Error("there is no pause after the batch that failed")
		}
		passTime(time.Minute)
		for range 2 {
			if !getsBatches() {
				t.Error("it gets none after the pause")
			}
		}
	})
}

func TestLongNamesAreReleasedAtOnceThroughAUsersClient(t *testing.T) {
	onClients(t, 1, func(_ *testing.T, r *rig) {
		var locks []*redlock.Lock
		for i := range 100 {
			locks = append(locks, r.mustLock(r.Manager, fmt.Sprintf("%01000d", i)))
		}
		r.must(errors.Join(r.unlockAtOnce(locks)...))
	})
}

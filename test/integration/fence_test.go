package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// list is what the locks of the next test protect. Whoever changes it reads it, is held
// up, and writes it back. It refuses a fence that is lower than the last one it saw.
type list struct {
	mu    sync.Mutex
	items []int // guarded by mu, as is fence
	fence uint64
}

func (l *list) read(fence uint64) ([]int, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if fence < l.fence {
		return nil, false
	}
	l.fence = fence
	return slices.Clone(l.items), true
}

func (l *list) write(items []int, fence uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if fence < l.fence {
		return false
	}
	l.items, l.fence = items, fence
	return true
}

// appending is the list as one operation at a time would leave it: each returns what was
// there before it.
var appending = porcupine.Model{
	Init: func() any { return []int{} },
	Step: func(state, item, before any) (bool, any) {
		items := state.([]int)
		return slices.Equal(items, before.([]int)), append(slices.Clone(items), item.(int))
	},
	Equal: func(a, b any) bool { return slices.Equal(a.([]int), b.([]int)) },
}

// Holders are held up for longer than their TTL, and servers die, hang and come back with
// their data. What the holders do to the list must look as if each had done it at once.
func TestAListThatChecksTheFenceIsLinearizableUnderFaults(t *testing.T) {
	shows(t, "Fence")
	q := own(t, 3, servers.Options{Durable: true})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
	defer cancel()
	protected, resource := new(list), q.resource(t)
	var mu sync.Mutex
	var history []porcupine.Operation // guarded by mu, as is refused
	refused := 0
	var work sync.WaitGroup
	for client := range 4 {
		m := q.manager(t, redlock.Config{TTL: 200 * time.Millisecond})
		work.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(client)))
			for n := 0; ctx.Err() == nil; n++ {
				begun := time.Now()
				lock, err := m.Lock(ctx, resource, redlock.WithFence())
				if err != nil {
					continue // a majority is away
				}
				before, done := protected.read(lock.Fence())
				if rng.IntN(8) == 0 {
					<-time.After(time.Duration(rng.IntN(500)) * time.Millisecond)
				}
				item := client*1000 + n
				done = done && protected.write(append(before, item), lock.Fence())
				mu.Lock()
				if done {
					history = append(history, porcupine.Operation{
						ClientId: client, Input: item, Output: before, Call: begun.UnixNano(), Return: time.Now().UnixNano(),
					})
				} else {
					refused++
				}
				mu.Unlock()
				_ = lock.Unlock(ctx)
			}
		})
	}
	for i := 0; ctx.Err() == nil; i++ {
		<-time.After(500 * time.Millisecond)
		s := q.servers[i%3]
		if i%2 == 0 {
			s.Restart(t)
		} else {
			s.Pause(t)
			<-time.After(300 * time.Millisecond)
			s.Continue(t)
		}
	}
	work.Wait()
	if len(history) < 20 {
		t.Errorf("only %d operations were done, and %d refused", len(history), refused)
	}
	if !porcupine.CheckOperations(appending, history) {
		t.Errorf("no order of these explains what they saw: %+v", history)
	}
	t.Logf("%d were done, and %d refused", len(history), refused)
}

func TestAMasterThatGetsItsFirstReplicaIsNotKeptOut(t *testing.T) {
	t.Parallel()
	q := newQuorum(t, servers.StartN(t, servers.Installed, 1, servers.Options{}))
	m := q.manager(t, redlock.Config{TTL: 2 * time.Second, RestartGuard: 2 * time.Second})
	master := q.servers[0]
	servers.Start(t, servers.Installed, servers.Options{Config: []string{fmt.Sprint("replicaof 127.0.0.1 ", master.Port)}})
	eventually(t, func() error {
		info, err := master.Client.Info(t.Context(), "replication").Result()
		if err == nil && !strings.Contains(info, "connected_slaves:1") {
			return errors.New(info)
		}
		return err
	})
	_, err := m.TryLock(t.Context(), "a")
	must(t, err)
}

func TestAServerThatRestartsWithoutItsDataIsKeptOutUntilNoLockIsLeft(t *testing.T) {
	shows(t, "Fence", "kill and restart empty")
	cfg := redlock.Config{TTL: 2 * time.Second, RestartGuard: 4 * time.Second}
	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			servers.Need(t, kind)
			q := newQuorum(t, servers.StartN(t, kind, 3, servers.Options{}))
			m, other := q.manager(t, cfg), q.manager(t, cfg)
			must(t, m.Admit(t.Context()))
			must(t, other.Ping(t.Context()))
			lock, err := m.TryLock(t.Context(), "a", redlock.WithTTL(4*time.Second))
			must(t, err)
			must(t, q.servers[2].Client.Del(t.Context(), "a").Err()) // as if only two had it
			q.servers[0].Restart(t)
			for lock.Valid() {
				if _, err := other.TryLock(t.Context(), "a"); err == nil && lock.Valid() {
					t.Fatal("a second one has it")
				}
			}
			q.servers[1].Kill(t) // the first one's vote is needed again
			eventually(t, func() error {
				next, err := other.Lock(t.Context(), "a")
				if errors.Is(err, redlock.ErrNoQuorum) {
					return err
				}
				must(t, err)
				return next.Unlock(t.Context())
			})
		})
	}
}

//go:build full

package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A list is a resource that is changed by a read and a write. It refuses a fencing token that is
// lower than the last one.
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

// A resource that checks fencing tokens is linearizable, although holders stall beyond their TTL and
// servers pause, crash and restart with their data.
func TestFence_Linearizable(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{Durable: true, Config: []string{"appendfsync no"}})
	ctx, cancel := context.WithCancel(t.Context())

	protected, resource := new(list), newResource(t)
	var mu sync.Mutex
	var history []porcupine.Operation // guarded by mu, as is refused
	refused := 0
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	for client := range 4 {
		m := q.manager(t, redlock.Config{TTL: 200 * time.Millisecond})
		work.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(client)))
			for n := 0; ctx.Err() == nil; n++ {
				begun := time.Now()
				lock, err := m.Lock(ctx, resource, redlock.WithFence())
				if err != nil {
					continue // the test checks for progress
				}
				before, done := protected.read(lock.Fence())
				if rng.IntN(8) == 0 {
					<-time.After(time.Duration(rng.IntN(500)) * time.Millisecond)
				}
				item := n*4 + client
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
				time.Sleep(5 * time.Millisecond) // keeps the history small
			}
		})
	}
	awaitProgress := func() {
		count := func() int {
			mu.Lock()
			defer mu.Unlock()
			return len(history)
		}
		want := count() + 5
		require.Eventually(t, func() error {
			if count() < want {
				return errors.New("no holder changes the list")
			}
			return nil
		})
	}
	for i := range 12 {
		awaitProgress()
		s := q.servers[i%3]
		if i%2 == 0 {
			s.Restart(t)
		} else {
			s.Pause(t)
			<-time.After(300 * time.Millisecond)
			s.Continue(t)
		}
	}
	awaitProgress()
	cancel()
	work.Wait()
	if !porcupine.CheckOperations(appending, history) {
		t.Errorf("the history is not linearizable: %+v", history)
	}
	t.Logf("%d were done, and %d refused", len(history), refused)
}

package check

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/bench"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const (
	maxCommands   = 1.0  // times those for a hand-off to one waiter
	maxWaiter     = 1024 // bytes, beside its goroutine
	maxRenewed    = 460  // bytes, each of 100,000 locks; 80 are what five nodes have confirmed
	maxUneven     = 1.3  // renewals in one second, times the mean
	renewedLocks  = 100_000
	renewedTTL    = 30 * time.Second
	renewedFor    = 40 * time.Second
	evenlyFrom    = 15 * time.Second
	queuedCallers = 1000
)

// waiters compares a resource that a thousand callers of one process want with
// one that two want: there is always one that waits.
func waiters(b *testing.B) {
	q := bench.Start(b, 1)
	one, many := commandsPerHandOff(b, q, 2), commandsPerHandOff(b, q, queuedCallers)
	show("callers of one process", "with one waiter %.2f commands for a hand-off, with %d %.2f", one, queuedCallers, many)
	// Signs of life are commands, too: less than a tenth of one is none.
	atMost(b, "commands, with 1,000 waiters / with one", math.Round(10*many)/math.Round(10*one), maxCommands)
	atMost(b, "bytes a waiter", waiterSize(b, q), maxWaiter)
}

// commandsPerHandOff has callers take one resource in turn, and counts what all
// servers execute.
func commandsPerHandOff(b *testing.B, q *bench.Quorum, callers int) float64 {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	resource := fmt.Sprint("callers-", callers)
	var mu sync.Mutex
	handOffs := 0
	var before int
	done := make(chan struct{})
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for ctx.Err() == nil {
				lock, err := q.Manager.Lock(ctx, resource)
				if err != nil {
					if !errors.Is(err, context.Canceled) {
						b.Error(err)
					}
					return
				}
				mu.Lock()
				switch handOffs++; handOffs {
				case queuedCallers: // all have begun to wait
					before = executed(b, q.Servers)
				case 3 * queuedCallers:
					close(done)
				}
				mu.Unlock()
				if err := lock.Unlock(context.Background()); err != nil {
					b.Error(err)
				}
			}
		})
	}
	<-done
	mu.Lock()
	commands, n := executed(b, q.Servers)-before, handOffs-queuedCallers
	mu.Unlock()
	cancel()
	group.Wait()
	return float64(commands) / float64(n)
}

// executed is how many commands the servers have executed, those of scripts
// included.
func executed(b *testing.B, all []*servers.Server) (sum int) {
	b.Helper()
	for _, s := range all {
		sum += bench.Calls(b, s, "")
	}
	return sum
}

// waiterSize is what a waiter costs on the heap.
func waiterSize(b *testing.B, q *bench.Quorum) float64 {
	b.Helper()
	held, err := q.Manager.TryLock(b.Context(), "queued", redlock.WithTTL(time.Hour))
	if err != nil {
		b.Fatal(err)
	}
	first, cancel := context.WithCancel(b.Context())
	defer cancel()
	go func() { _, _ = q.Manager.Lock(first, "queued") }() // opens the Pub/Sub connections, which all waiters share
	idle := func(ctx context.Context) { <-ctx.Done() }
	_ = heapOf(b, idle) // what the runtime keeps for the next goroutines
	grown := heapOf(b, func(ctx context.Context) { _, _ = q.Manager.Lock(ctx, "queued") }) - heapOf(b, idle)
	cancel()
	if err := held.Unlock(context.Background()); err != nil {
		b.Error(err)
	}
	return float64(grown) / queuedCallers
}

// heapOf is by how much the heap grows with a thousand calls that wait.
func heapOf(b *testing.B, wait func(context.Context)) int {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	before := bench.Heap()
	var group sync.WaitGroup
	for range queuedCallers {
		group.Go(func() { wait(ctx) })
	}
	time.Sleep(time.Second) // until all of them wait
	grown := bench.Heap() - before
	cancel()
	group.Wait()
	return grown
}

// renewals has one manager renew many locks.
func renewals(b *testing.B) {
	q := bench.Start(b, 1)
	before, goroutines := bench.Heap(), runtime.NumGoroutine()
	locks := bench.TakeMany(b, renewedLocks, func(resource string) (*redlock.Lock, error) {
		return q.Manager.TryLock(b.Context(), resource, redlock.WithTTL(renewedTTL), redlock.WithAutoRenew())
	})
	perSecond, most, largest := watchRenewals(b, q.Servers[0])
	lost, mean := bench.Lost(locks), bench.Mean(perSecond)
	show("100,000 renewed locks", "heap %d MB (%d before), at most %d goroutines (%d before)",
		largest/1e6, before/1e6, most, goroutines)
	show("", "%.0f renewals a second, %d at most", mean, slices.Max(perSecond))
	atMost(b, "bytes a lock", float64(largest-before)/renewedLocks, maxRenewed)
	atMost(b, "goroutines for 100,000 locks", float64(most-goroutines), 5)
	atMost(b, "locks lost", float64(lost), 0)
	atMost(b, "the busiest second / the mean", float64(slices.Max(perSecond))/mean, maxUneven)
	runtime.KeepAlive(locks)
}

// watchRenewals counts what a server renews in each second, once that has become
// even, and returns the most goroutines and the largest heap that were seen.
func watchRenewals(b *testing.B, s *servers.Server) (perSecond []int, goroutines, largest int) {
	b.Helper()
	begun := time.Now()
	last := 0
	for tick := range time.Tick(time.Second) {
		now := bench.Calls(b, s, "evalsha")
		if tick.Sub(begun) > evenlyFrom {
			perSecond = append(perSecond, now-last)
		}
		last = now
		goroutines = max(goroutines, runtime.NumGoroutine())
		if len(perSecond)%15 == 14 {
			largest = max(largest, bench.Heap())
		}
		if tick.Sub(begun) > renewedFor {
			return perSecond, goroutines, largest
		}
	}
	return nil, 0, 0
}

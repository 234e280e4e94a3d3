package bench

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// TakeMany takes n locks, each of a resource of its own, by 64 callers at once.
func TakeMany(tb testing.TB, n int, take func(resource string) (*redlock.Lock, error)) []*redlock.Lock {
	tb.Helper()
	locks := make([]*redlock.Lock, n)
	var group sync.WaitGroup
	const callers = 64
	for first := range callers {
		group.Go(func() {
			for i := first; i < n; i += callers {
				lock, err := take(fmt.Sprint("renewed-", i))
				if err != nil {
					tb.Error(err)
					return
				}
				locks[i] = lock
			}
		})
	}
	group.Wait()
	if tb.Failed() {
		tb.FailNow()
	}
	return locks
}

// Lost counts the locks that are over.
func Lost(locks []*redlock.Lock) (n int) {
	for _, lock := range locks {
		if !lock.Valid() {
			n++
		}
	}
	return n
}

// Mean is that of what was counted in each second.
func Mean(perSecond []int) float64 {
	sum := 0
	for _, n := range perSecond {
		sum += n
	}
	return float64(sum) / float64(len(perSecond))
}

// Calls is how often one command was executed.
func Calls(tb testing.TB, s *servers.Server, command string) (sum int) {
	tb.Helper()
	info, err := s.Client.Info(context.Background(), "commandstats").Result()
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(info) {
		var n int
		name, rest, _ := strings.Cut(line, ":calls=")
		name = strings.TrimPrefix(name, "cmdstat_")
		if _, err := fmt.Sscanf(rest, "%d", &n); err == nil && name == command {
			sum += n
		}
	}
	return sum
}

// Heap is what is in use after a collection.
func Heap() int {
	runtime.GC()
	runtime.GC() // what finalizers have freed
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

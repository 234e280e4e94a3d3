package bench

import (
	"context"
	"crypto/rand"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Turn is what one contestant did in one go.
type Turn struct {
	Name      string          // of the contestant
	Latencies []time.Duration // of the cycles that succeeded, in ascending order
	Failed    int             // tries that did not
	Elapsed   time.Duration
}

// maxFailed ends a turn in which nothing works.
const maxFailed = 10_000

// For lets callers lock and unlock for a time.
func (c Contestant) For(tb testing.TB, callers int, d time.Duration) Turn {
	tb.Helper()
	var end time.Time
	return c.take(tb, callers, func() { end = time.Now().Add(d) }, func() bool { return time.Now().Before(end) })
}

// Times lets callers lock and unlock n times in all.
func (c Contestant) Times(b *testing.B, callers int) Turn {
	b.Helper()
	var begun atomic.Int64
	return c.take(b, callers, b.ResetTimer, func() bool { return begun.Add(1) <= int64(b.N) })
}

// AtRandom starts cycles at random times for d, whether or not the earlier ones have returned. The times depend only on
// the arguments. As in a server, each cycle has its own goroutine, and a context that can be canceled.
func (c Contestant) AtRandom(tb testing.TB, perSecond int, d time.Duration, seed int) Turn {
	tb.Helper()
	arrivals := poisson(float64(perSecond), d, seed)
	var (
		turn   = Turn{Name: c.Name, Latencies: make([]time.Duration, len(arrivals))}
		failed atomic.Int64
		group  sync.WaitGroup
	)
	runtime.GC() // the one before leaves nothing to clean up
	begun := time.Now()
	for i, a := range arrivals {
		time.Sleep(a.Due - time.Since(begun))
		group.Go(func() {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			turn.Latencies[i] = c.succeed(ctx, tb, resourceNames(), &failed)
		})
	}
	group.Wait()
	turn.Elapsed = time.Since(begun)
	turn.Failed = int(failed.Load())
	slices.Sort(turn.Latencies)
	return turn
}

// take runs one turn: each caller goes on while more says so.
func (c Contestant) take(tb testing.TB, callers int, start func(), more func() bool) Turn {
	tb.Helper()
	latencies := make([][]time.Duration, callers)
	for i := range latencies {
		latencies[i] = make([]time.Duration, 0, 1<<16/callers)
	}
	var (
		turn   = Turn{Name: c.Name}
		failed atomic.Int64
		group  sync.WaitGroup
	)
	runtime.GC() // the one before leaves nothing to clean up
	start()
	begun := time.Now()
	for i := range latencies {
		next := resourceNames()
		group.Go(func() {
			for more() {
				latencies[i] = append(latencies[i], c.succeed(context.Background(), tb, next, &failed))
			}
		})
	}
	group.Wait()
	turn.Elapsed = time.Since(begun)
	turn.Failed = int(failed.Load())
	turn.Latencies = slices.Concat(latencies...)
	slices.Sort(turn.Latencies)
	return turn
}

// resourceNames returns a function that returns a new name at each call. A key that a straggler of redsync
// leaves behind is then in nobody's way.
func resourceNames() func() string {
	prefix, n := rand.Text()[:8], 0
	return func() string {
		n++
		return prefix + strconv.Itoa(n)
	}
}

// succeed repeats a cycle until it works, and says how long the one that did took.
func (c Contestant) succeed(
	ctx context.Context, tb testing.TB, nextResource func() string, failed *atomic.Int64,
) time.Duration {
	for {
		begun := time.Now()
		err := c.Cycle(ctx, nextResource())
		took := time.Since(begun)
		if err == nil {
			return took
		}
		if failed.Add(1) > maxFailed {
			tb.Errorf("given up after %d failed tries: %v", maxFailed, err)
			return took
		}
	}
}

// Median is that of the latencies.
func (t Turn) Median() time.Duration { return Median(t.Latencies) }

// PerSecond is the number of cycles a second.
func (t Turn) PerSecond() float64 { return float64(len(t.Latencies)) / t.Elapsed.Seconds() }

// MedianOf is the median of a figure of all turns.
func MedianOf[S any, T time.Duration | float64](all []S, figure func(S) T) T {
	var values []T
	for _, one := range all {
		values = append(values, figure(one))
	}
	return Median(values)
}

// Median is the middle of values, the upper one of two.
func Median[T float64 | time.Duration](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)/2]
}

// Percentile returns the time that a share of the sorted times does not exceed.
func Percentile(sorted []time.Duration, share float64) time.Duration {
	return sorted[int(share*float64(len(sorted)))]
}

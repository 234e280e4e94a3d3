package matrix

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/redlock-go/redlock/test/internal/proxy"
)

const (
	// WarmSamples is the number of warm acquires in a cell.
	WarmSamples = 7

	// IdleTime is how long a client is unused before its last acquire.
	IdleTime = 35 * time.Second
)

// The phases of a cell.
const (
	cold = iota
	warm
	afterIdle
)

var phaseNames = [...]string{"cold", "warm", "after idle"}

var errExpired = errors.New("the lock had expired when the call returned")

// Cell is one library in one scenario.
type Cell struct {
	Results [len(phaseNames)]Result // cold, warm and after idle

	library library
	relays  []*proxy.Relay
	acquire acquireFunc
}

// Result describes an acquire.
type Result struct {
	Latency time.Duration
	Err     error // nil if the caller got a valid lock

	roundTrips int // to the node with the most
}

func (c *Cell) measure(ctx context.Context, rtt time.Duration) {
	c.Results[cold] = c.sample(ctx)
	c.Results[warm] = c.sampleWarm(ctx, rtt)
	time.Sleep(IdleTime)
	c.Results[afterIdle] = c.sample(ctx)
}

// sampleWarm returns the first failure, or else the medians. A median ignores the
// occasional round trip of a health check.
func (c *Cell) sampleWarm(ctx context.Context, rtt time.Duration) Result {
	c.sample(ctx) // a failed cold acquire may have left no connection
	results := make([]Result, WarmSamples)
	trips := make([]int, WarmSamples)
	for i := range results {
		time.Sleep(rtt + 20*time.Millisecond) // for the stragglers of the previous release
		results[i] = c.sample(ctx)
		if results[i].Err != nil {
			return results[i]
		}
		trips[i] = results[i].roundTrips
	}
	slices.SortFunc(results, func(a, b Result) int { return cmp.Compare(a.Latency, b.Latency) })
	slices.Sort(trips)
	return Result{Latency: results[WarmSamples/2].Latency, roundTrips: trips[WarmSamples/2]}
}

// sample measures the acquire of a new resource, and then releases it.
func (c *Cell) sample(ctx context.Context) Result {
	before := make([]int, len(c.relays))
	for i, relay := range c.relays {
		before[i] = relay.RoundTrips()
	}
	start := time.Now()
	lock, err := c.acquire(ctx, rand.Text())
	if err != nil {
		return Result{Err: err}
	}
	result := Result{Latency: time.Since(start)}
	for i, relay := range c.relays {
		result.roundTrips = max(result.roundTrips, relay.RoundTrips()-before[i])
	}
	if !lock.valid {
		result.Err = errExpired
	}
	_ = lock.release(ctx) // a slow acquire can leave too little validity for the release
	return result
}

package bench

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"
)

// The conditions under which a [Crowd] serves requests.
const (
	ArrivalClients = 8
	ArrivalHold    = 5 * time.Millisecond
	ArrivalTime    = 5 * time.Second // for which requests arrive
	Patience       = 5 * time.Second // after which a call gives up
)

// An Arrival is a request that acquires the lock once.
type Arrival struct {
	Due    time.Duration // since the start
	Client int
}

// RandomArrivals returns a Poisson process whose holds add up to that part of the time.
// It depends only on its arguments, so that every library can get the same one.
func RandomArrivals(load float64, seed int) []Arrival {
	return poisson(load/ArrivalHold.Seconds(), ArrivalTime, seed)
}

// poisson returns the arrivals of a Poisson process that lasts for d.
func poisson(perSecond float64, d time.Duration, seed int) (all []Arrival) {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	gap := func() time.Duration { return time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)) }
	for due := gap(); due < d; due += gap() {
		all = append(all, Arrival{due, random.IntN(ArrivalClients)})
	}
	return all
}

// Burst returns n requests that arrive together.
func Burst(n int) (all []Arrival) {
	for i := range n {
		all = append(all, Arrival{Client: i % ArrivalClients})
	}
	return all
}

// Service is how some arrivals were served.
type Service struct {
	Waits    []time.Duration // of all calls, from when they were due, in ascending order
	Requests float64         // per call and server
	Elapsed  time.Duration   // until the last release
}

// GaveUp returns the number of calls that have waited in vain.
func (s Service) GaveUp() int {
	served, _ := slices.BinarySearch(s.Waits, Patience)
	return len(s.Waits) - served
}

// Serve starts servers, on which library acquires one lock for each arrival.
func Serve(tb testing.TB, library Library, nodes int, arrivals []Arrival) Service {
	tb.Helper()
	run := Crowd{Library: library, Clients: ArrivalClients, Nodes: nodes}.start(tb)
	run.serve(Burst(2 * ArrivalClients)) // opens the connections, and holds the lock for no time
	run.Hold = ArrivalHold
	return run.serve(arrivals)
}

// serve starts each call when it is due, whether or not the earlier ones have returned.
func (r *crowdRun) serve(arrivals []Arrival) Service {
	waits := make([]time.Duration, len(arrivals))
	var calls sync.WaitGroup
	requests, start := r.requests.Load(), time.Now()
	for i, a := range arrivals {
		due := start.Add(a.Due)
		time.Sleep(time.Until(due))
		calls.Go(func() { waits[i] = r.serveOne(r.takes[a.Client], due) })
	}
	calls.Wait()
	slices.Sort(waits)
	return Service{
		Waits: waits, Elapsed: time.Since(start),
		Requests: float64(r.requests.Load()-requests) / float64(len(arrivals)*r.Nodes),
	}
}

// serveOne acquires, holds and releases the lock, and returns how long it has waited. An error fails the
// benchmark, unless the call has given up.
func (r *crowdRun) serveOne(take Take, due time.Time) (waited time.Duration) {
	ctx, cancel := context.WithCancel(r.tb.Context()) // a deadline would shorten the TTL of rueidislock
	defer cancel()
	giveUp := time.AfterFunc(Patience-time.Since(due), cancel)
	release, err := take(ctx, "crowded")
	inTime := giveUp.Stop()
	waited = time.Since(due)
	if err != nil {
		r.fail(ctx, "acquire", err)
		return waited
	}
	if inTime { // otherwise rueidislock has released it already
		r.hold(ctx)
	}
	if err := release(context.Background()); err != nil {
		r.fail(ctx, "release", err)
	}
	return waited
}

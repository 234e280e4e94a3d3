package bench

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Random arrivals have the given load, and are the same for every library in a round.
func TestArrivals_Random(t *testing.T) {
	arrivals := RandomArrivals(0.5, 1)
	require.Between(t, "the load", float64(len(arrivals))*ArrivalHold.Seconds()/ArrivalTime.Seconds(), 0.45, 0.55)
	require.Equal(t, "the same seed gives the same arrivals", slices.Equal(arrivals, RandomArrivals(0.5, 1)), true)
	require.Equal(t, "another seed does", slices.Equal(arrivals, RandomArrivals(0.5, 2)), false)
}

// A wait counts from when its request was due, and a call that gives up is counted and keeps its wait.
func TestArrivals_Waits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock := make(chan struct{}, 1)
		works := func(context.Context, string) (func(context.Context) error, error) {
			lock <- struct{}{}
			return func(context.Context) error {
				<-lock
				return nil
			}, nil
		}
		starves := func(ctx context.Context, _ string) (func(context.Context) error, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		run := &crowdRun{Crowd: Crowd{Nodes: 1, Hold: 5 * time.Millisecond}, tb: t, takes: []Take{works, starves}}
		s := run.serve([]Arrival{{0, 0}, {time.Millisecond, 1}, {2 * time.Millisecond, 0}})
		require.Equal(t, "Waits", fmt.Sprint(s.Waits), "[0s 3ms 5s]")
		require.Equal(t, "GaveUp", s.GaveUp(), 1)
	})
}

package redlock_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A semaphore grants each of its permits once, and a released one again.
func TestTryLock_Permits(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		permits := redlock.WithPermits(2)
		other := r.NewManager(redlock.Config{})
		first := r.MustLock(r.Manager, "a", permits)
		r.MustLock(other, "a", permits)
		r.RequireKeys("a:0", 3)
		r.RequireKeys("a:1", 3)
		_, err := other.TryLock(t.Context(), "a", permits)
		require.ErrorIs(t, err, redlock.ErrTaken)
		r.MustUnlock(first)
		require.Equal(t, "Resource", r.MustLock(other, "a", permits).Resource(), first.Resource())
	})
}

// Concurrent callers that each find a permit free are not waiters.
func TestWait_FreePermits(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		errs := burst(r, 10, rig.RTT, redlock.WithPermits(100), redlock.WithWait(0), redlock.WithoutBarging())
		require.NoError(t, errors.Join(errs...))
	})
}

// Behind a proxy that refuses scripts with several keys, a caller finds the last free permit in a few round trips.
func TestTryLock_PermitsBehindProxy(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const permits = 100
		r.SetRoundTrip(rig.RTT)
		r.Connect()
		r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if strings.HasPrefix(c.Name, "EVAL") && len(c.Args[1]) > 1 { // ten keys or more
				a.Reply = "-CROSSSLOT Keys in request don't hash to the same slot\r\n"
			}
			return a
		})
		for i := 1; i < permits; i++ {
			r.Nodes[0].Set(fmt.Sprint("a:", i), "theirs", time.Hour)
		}
		for range 5 { // a guess can be right
			start := time.Now()
			permit := r.MustLock(r.Manager, "a", redlock.WithPermits(permits))
			require.Between(t, "the time to acquire", time.Since(start), rig.RTT, 10*rig.RTT)
			r.MustUnlock(permit)
		}
	})
}

// A permit is found although a failed attempt has left its key on a node that replies before the deciding one.
func TestTryLock_PermitOnBareMajority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const permits = 50
		r.SetRoundTrip(rig.RTT)
		r.Nodes[2].SetDelay(rig.RTT, rig.RTT)
		r.Connect()
		r.Nodes[0].Set("a:0", "leftover", time.Hour)
		for i := 1; i < permits; i++ {
			rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Set(fmt.Sprint("a:", i), "theirs", time.Hour) })
		}
		for range 3 { // a guess can be right
			r.MustUnlock(r.MustLock(r.Manager, "a", redlock.WithPermits(permits)))
		}
	})
}

// A silent node that could show a permit to be free delays the survey only by a few round trips.
func TestTryLock_PermitsSilentNode(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		permit := redlock.WithPermits(1)
		r.Nodes[1].Set("a:0", "contender", 10*rig.RTT)
		r.MustLock(r.Manager, "a", permit)
		faketime.Advance(10 * rig.RTT)
		r.Nodes[2].Pause()
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a", permit)
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Between(t, "the time to fail", time.Since(start), rig.RTT, 10*rig.RTT)
	})
}

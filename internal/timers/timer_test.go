package timers

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

type item struct {
	slot  Slot
	fired atomic.Int64 // the time since the start of the test
}

func (i *item) firedAfter() time.Duration { return time.Duration(i.fired.Load()) }

func newTimer() *Timer[*item] {
	start := time.Now()
	return New(func(i *item) *Slot { return &i.slot }, func(i *item) { i.fired.Store(int64(time.Since(start))) })
}

func always(*item) bool { return true }

// An item is due at the time that was set last, unless it has been removed.
func TestTimer_Set(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := newTimer()
		var early, postponed, long, removed item
		timer.Set(&postponed, time.Millisecond)
		timer.Set(&long, time.Second+3*time.Millisecond)
		timer.Set(&removed, 4*time.Millisecond)
		timer.Set(&early, 7*time.Millisecond)
		timer.Set(&postponed, 9*time.Millisecond)
		timer.Remove(&removed)
		timer.Remove(&removed)
		require.Equal(t, "len(Items)", len(timer.Items()), 3)
		faketime.Advance(time.Minute)
		require.Equal(t, "the early item", early.firedAfter(), 7*time.Millisecond)
		require.Equal(t, "the postponed item", postponed.firedAfter(), 9*time.Millisecond)
		require.Equal(t, "the item with a long delay", long.firedAfter(), time.Second)
		require.Equal(t, "the removed item", removed.firedAfter(), 0)
		require.Equal(t, "HasItems", timer.HasItems(), false)
	})
}

// Hasten paces the items. It never delays or adds one.
func TestTimer_Hasten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := newTimer()
		var first, second, refused, soon, unset item
		for _, i := range []*item{&first, &second, &refused} {
			timer.Set(i, time.Second)
		}
		timer.Set(&soon, time.Millisecond)
		timer.Hasten(&first, 0, always)
		timer.Hasten(&second, 0, always)
		timer.Hasten(&refused, 0, func(*item) bool { return false })
		timer.Hasten(&soon, time.Second, always)
		timer.Hasten(&unset, 0, always)
		faketime.Advance(time.Minute)
		require.Equal(t, "the first item", first.firedAfter(), hastenPace)
		require.Equal(t, "the second item", second.firedAfter(), 2*hastenPace)
		require.Equal(t, "the refused item", refused.firedAfter(), time.Second)
		require.Equal(t, "the item that was due sooner", soon.firedAfter(), time.Millisecond)
		require.Equal(t, "the item that was not set", unset.firedAfter(), 0)
	})
}

// A stopped timer calls nothing.
func TestTimer_Stop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := newTimer()
		var before, after item
		timer.Set(&before, time.Second)
		timer.Set(&after, time.Minute)
		faketime.Advance(2 * time.Second)
		timer.Stop()
		faketime.Advance(time.Hour)
		require.Equal(t, "the item before Stop", before.firedAfter(), time.Second)
		require.Equal(t, "the item after Stop", after.firedAfter(), 0)
	})
}

// moveWallClock has the effect of a wall clock that jumps by d, which fake time cannot do.
func moveWallClock(timer *Timer[*item], d time.Duration) {
	timer.mu.Lock()
	defer timer.mu.Unlock()
	timer.clock.wallStart = timer.clock.wallStart.Add(-d)
}

// Each jump ahead of the wall clock counts, within a second. A jump back delays nothing.
func TestTimer_WallClock(t *testing.T) {
	for name, c := range map[string]struct {
		jumps []time.Duration // one every 10s
		want  time.Duration
	}{
		"long sleep":          {[]time.Duration{time.Hour}, 11 * time.Second},
		"short sleeps":        {[]time.Duration{5 * time.Second, 15 * time.Second}, 70 * time.Second},
		"set back":            {[]time.Duration{-time.Hour}, 90 * time.Second},
		"set back, and sleep": {[]time.Duration{-time.Hour, 2 * time.Minute}, 21 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			timer := newTimer()
			var before, after item
			timer.Set(&before, 90*time.Second)
			for _, jump := range c.jumps {
				faketime.Advance(10 * time.Second)
				moveWallClock(timer, jump)
			}
			faketime.Advance(2*time.Minute - time.Duration(len(c.jumps))*10*time.Second)
			require.Equal(t, name+": the item from before", before.firedAfter(), c.want)

			timer.Set(&after, time.Minute)
			faketime.Advance(time.Hour)
			require.Equal(t, name+": a later item", after.firedAfter(), 3*time.Minute)
		})
	}
}

// A timer without items stops waking.
func TestTimer_Idle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := newTimer()
		var removed item
		timer.Set(&removed, time.Hour)
		timer.Remove(&removed)
		faketime.Advance(maxSleep)
		require.Equal(t, "the runtime's timer is set", timer.timer.Stop(), false)
	})
}

package gocronredlock_test

import (
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// A short job runs once per period with equal or skewed clocks, also with a node down.
func TestShortJob_SkewedClocks(t *testing.T) {
	withBoth(t, func(f *fleet) {
		for _, lag := range []time.Duration{0, 0, 50 * time.Millisecond, 45 * time.Second} {
			f.start(lag).add("job", everyMinute(), 0)
		}
		f.advanceTo(130)
		f.q.StopNode(0)
		f.advanceTo(290)
		f.wantStarts("job", 60, 120, 180, 240)
	})
}

// Jobs with periods below, at and above the TTL each run once per period, whatever the phases.
func TestShortJob_Phases(t *testing.T) {
	periods := map[string]int{"below": 1, "at": 10, "above": 45}
	withBoth(t, func(f *fleet) {
		for _, gap := range []time.Duration{700, 37_600, 62_200} {
			in := f.start(0)
			for name, period := range periods {
				in.add(name, gocron.DurationJob(time.Duration(period)*time.Second), 0)
			}
			time.Sleep(gap * time.Millisecond) //nolint:forbidigo // fake time
		}
		for name, period := range periods {
			var want []int
			for second := period; second <= 100; second += period {
				want = append(want, second)
			}
			f.wantStarts(name, want...)
		}
	})
}

// An owner's own mark does not block it just before the mark expires.
func TestShortJob_ExpiringMark(t *testing.T) {
	withBoth(t, func(f *fleet) {
		f.start(0).add("job", gocron.DurationJob(10*time.Second-time.Millisecond), 0)
		f.advanceTo(25)
		f.wantStarts("job", 9, 19)
	})
}

// Config.Attempts does not limit the owner's wait for its own mark.
func TestShortJob_OneAttempt(t *testing.T) {
	withBoth(t, func(f *fleet) {
		f.attempts = 1
		f.start(0).add("job", gocron.DurationJob(10*time.Second-time.Millisecond), 0)
		f.advanceTo(25)
		f.wantStarts("job", 9, 19)
	})
}

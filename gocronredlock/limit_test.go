package gocronredlock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// With one slot, a trigger that waits for another instance does not take the slot of this instance's own job.
func TestLocker_ConcurrencyLimit(t *testing.T) {
	t.Parallel()
	for _, mode := range []gocron.LimitMode{gocron.LimitModeReschedule, gocron.LimitModeWait} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.options = []gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(1, mode)}
			every := gocron.DurationJob(20 * time.Second)
			first, second := f.start(0), f.start(0)
			first.add("a", every, time.Second) // each instance is the first to trigger one job
			f.advanceTo(5)
			second.add("b", every, time.Second)
			f.advanceTo(17)
			first.add("b", every, time.Second) // due three seconds before this instance's own job
			f.advanceTo(22)
			second.add("a", every, time.Second)
			f.advanceTo(130)
			f.wantStarts("a", 20, 40, 60, 80, 100, 120)
			f.wantStarts("b", 25, 45, 65, 85, 105, 125)
		})
	}
}

package gocronredlock_test

import (
	"testing"
	"time"
)

// If the owner vanishes during a run, that run is canceled and the next one starts on time.
func TestFault_Crash(t *testing.T) {
	withBoth(t, func(f *fleet) {
		owner := f.pair(time.Hour)
		f.advanceTo(110)
		owner.partitioned.Store(true)
		f.advanceTo(190)
		f.wantStarts("job", 60, 122)
	})
}

// Nothing runs without a quorum, and the job continues afterwards.
func TestFault_Outage(t *testing.T) {
	withBoth(t, func(f *fleet) {
		f.pair(0)
		f.advanceTo(119)
		f.q.StopNode(0)
		f.q.StopNode(1)
		f.advanceTo(150)
		f.q.StartNode(0)
		f.advanceTo(190)
		f.wantStarts("job", 60, 180)
	})
}

package redlock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// promote makes a node a master that has been a replica.
func promote(n *fakeredis.Node) {
	n.Demote()
	n.SetRole("master")
}

// switchTo makes Sentinels report a node as the master of an epoch, without an announcement.
func switchTo(fakes []*fakeredis.Sentinel, node, epoch int) {
	rig.Each(fakes, func(f *fakeredis.Sentinel) { f.SetMaster(rig.NodeAddress(node), epoch) })
}

// failoverStages are what the Sentinels can report once the second node has been promoted in epoch 2.
var failoverStages = map[string]func(fakes []*fakeredis.Sentinel){
	"all have switched":     func(fakes []*fakeredis.Sentinel) { switchTo(fakes, 1, 2) },
	"one has switched":      func(fakes []*fakeredis.Sentinel) { switchTo(fakes[2:], 1, 2) },
	"only the leader knows": func(fakes []*fakeredis.Sentinel) { fakes[1].LeadFailover(rig.NodeAddress(1), 2) },
	"the leader waits for a replica": func(fakes []*fakeredis.Sentinel) {
		fakes[0].LeadFailover(rig.NodeAddress(1), 2)
		switchTo(fakes[1:], 1, 2)
	},
}

// A manager that first connects just after a failover acquires a lock that the new master lacks only once its
// holder has noticed the loss.
func TestSentinel_FirstConnection(t *testing.T) {
	t.Parallel()
	for name, report := range failoverStages {
		for _, delay := range []time.Duration{0, 500 * time.Millisecond} {
			t.Run(fmt.Sprint(name, "/", delay), func(t *testing.T) {
				rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
					switchTo(fakes, 0, 1)
					lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
					faketime.Advance(time.Minute + time.Millisecond) // just after the holder has polled the Sentinels
					promote(r.Nodes[1])
					report(fakes)
					faketime.Advance(delay)
					require.NoError(t, lock.Err())
					requireOneHolder(t, lock, managerOn(r, sentinelKinds["address"]))
				})
			})
		}
	}
}

// So it does after a promotion by hand, if the Sentinels are pointed at the new master in less than a second.
func TestSentinel_PromotionByHand(t *testing.T) {
	t.Parallel()
	const gap = 900 * time.Millisecond
	for sincePoll := 50 * time.Millisecond; sincePoll < time.Second; sincePoll += 100 * time.Millisecond { // the holder's
		t.Run(fmt.Sprint(sincePoll), func(t *testing.T) {
			rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
				lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
				faketime.Advance(time.Minute + sincePoll)
				promote(r.Nodes[1])
				switchTo(fakes[:1], 1, 0)
				faketime.Advance(gap)
				switchTo(fakes[1:], 1, 0)
				require.NoError(t, lock.Err())
				requireOneHolder(t, lock, managerOn(r, sentinelKinds["address"]))
			})
		})
	}
}

// A new manager waits until two seconds after the promotion, by the earliest report of that master and epoch.
func TestSentinel_FirstWait(t *testing.T) {
	t.Parallel()
	type sentinels = []*fakeredis.Sentinel
	const recent, settled = 500 * time.Millisecond, 5 * time.Second
	switchAll := failoverStages["all have switched"]
	resetAll := func(fakes sentinels) { rig.Each(fakes, (*fakeredis.Sentinel).Reset) }
	for name, c := range map[string]struct {
		notPromoted   bool
		before, after func(sentinels) // the time of age passes between them; after may be nil
		age, want     time.Duration
	}{
		"recent":                         {before: switchAll, age: recent, want: rig.FailoverGrace - recent},
		"settled":                        {before: switchAll, age: settled},
		"the leader waits for a replica": {before: failoverStages["the leader waits for a replica"], age: settled},
		"a failover that will abort": {
			before: switchAll, age: settled, after: func(fakes sentinels) { fakes[0].LeadFailover(rig.NodeAddress(1), 2) },
		},
		"one has restarted": {before: switchAll, age: settled, after: func(fakes sentinels) { fakes[0].Reset() }},
		"one has the address from an earlier epoch": {
			before: func(fakes sentinels) { switchTo(fakes[:1], 1, 1) },
			age:    settled,
			after:  func(fakes sentinels) { switchTo(fakes[1:], 1, 3) },
			want:   rig.FailoverGrace,
		},
		"all have restarted, and know of no failover": {
			before: func(fakes sentinels) { switchTo(fakes, 1, 0) }, age: settled, after: resetAll, want: rig.FailoverGrace,
		},
		"promoted by hand": {
			before: func(fakes sentinels) { switchTo(fakes, 1, 0) }, age: recent, want: rig.FailoverGrace - recent,
		},
		"promoted by hand, and one has reported that for long enough": {
			before: func(fakes sentinels) { switchTo(fakes[2:], 1, 0) }, // the last, which wins no tie
			age:    rig.FailoverGrace,
			after:  func(fakes sentinels) { switchTo(fakes[:2], 1, 0) },
		},
		"all have restarted, and the master shows no promotion": {
			notPromoted: true, before: switchAll, age: settled, after: resetAll,
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes sentinels) {
				faketime.Advance(time.Minute)
				if !c.notPromoted {
					promote(r.Nodes[1])
				}
				c.before(fakes)
				faketime.Advance(c.age)
				if c.after != nil {
					c.after(fakes)
				}
				r.Manager = managerOn(r, sentinelKinds["address"])
				require.Equal(t, "the wait", timeLock(r, r.Manager), c.want)
				requireMaster(r, 1)
			})
		})
	}
}

package redlock_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// resumeElsewhere is a lock whose token another manager goes on with, renewed.
func resumeElsewhere(r *rig, lock *redlock.Lock) (successor *redlock.Lock) {
	r.t.Helper()
	m := r.newManager(redlock.Config{TTL: 2 * time.Second})
	successor, err := m.Resume(r.t.Context(), "a", lock.Token(), redlock.WithAutoRenew())
	require.NoError(r.t, err)
	return successor
}

func requireStaysHeld(r *rig, holder *redlock.Lock) {
	r.t.Helper()
	advance(10 * time.Second)
	require.NoError(r.t, holder.Err())
	r.requireKeys("a", len(r.nodes))
}

func TestALockWhoseTimeIsOverIsNeverReleasedByItsOldHolder(t *testing.T) {
	for name, release := range map[string]func(r *rig, old *redlock.Lock) error{
		"by its timer": func(_ *rig, old *redlock.Lock) error { return old.Err() },
		"by an Unlock": func(r *rig, old *redlock.Lock) error { return old.Unlock(r.t.Context()) },
		"by Close":     func(r *rig, old *redlock.Lock) error { return errors.Join(r.Close(r.t.Context()), old.Err()) },
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				old := r.mustLock(r.Manager, "a", redlock.WithTTL(2*time.Second))
				successor := resumeElsewhere(r, old)
				advance(3 * time.Second)
				require.ErrorIs(t, release(r, old), redlock.ErrExpired)
				requireStaysHeld(r, successor)
			})
		})
	}
}

func TestDetachEndsALockHereAndLeavesItToWhoeverGoesOnWithItsToken(t *testing.T) {
	for name, opts := range map[string][]redlock.LockOption{
		"a plain lock": nil, "a renewed one": {redlock.WithAutoRenew()}, "one without expiry": {redlock.WithNoExpiry()},
		"a given token": {redlock.WithToken("mine")},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				lock := r.mustLock(r.Manager, "a", opts...)
				require.NoError(t, lock.Detach())
				requirelock.Ended(t, lock, redlock.ErrReleased)
				require.Equal(t, "len(Held)", len(r.Held()), 0)
				successor, err := r.newManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token())
				require.NoError(t, err)
				require.NoError(t, r.Close(t.Context()))
				advance(time.Second)
				r.requireKeys("a", 3)
				r.mustUnlock(successor)
				r.requireKeys("a", 0)
			})
		})
	}
}

func TestAGivenTokenCanBeUsedAgainAtOnceWhateverItsFirstUseHasLeftInDoubt(t *testing.T) {
	t.Parallel()
	loading := func(node *fakeredis.Node) { node.FailWith("del", "LOADING Redis is loading the dataset in memory") }
	for name, fault := range map[string][2]func(*fakeredis.Node){ // before the acquire, and before the release
		"nothing":                       {func(*fakeredis.Node) {}, func(*fakeredis.Node) {}},
		"an acquire without an answer":  {(*fakeredis.Node).Pause, func(*fakeredis.Node) {}},
		"a release without an answer":   {func(*fakeredis.Node) {}, (*fakeredis.Node).Pause},
		"a release that was not sent":   {func(*fakeredis.Node) {}, (*fakeredis.Node).Kill},
		"a release that was not obeyed": {func(*fakeredis.Node) {}, loading},
	} {
		for _, away := range []time.Duration{0, 5 * time.Second} { // its connection lives, or not
			t.Run(fmt.Sprintf("%s, for %v", name, away), func(t *testing.T) {
				onBothTransports(t, 3, func(t *testing.T, r *rig) {
					r.connect()
					fault[0](r.nodes[2])
					first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
					fault[1](r.nodes[2])
					r.mustUnlock(first)
					second := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithAutoRenew())
					advance(away)
					r.nodes[2].FailWith("del", "")
					r.clearFaults(2)
					requireStaysHeld(r, second)
					r.mustUnlock(second)
					r.requireKeys("a", 0)
				})
			})
		}
	}
}

func TestAServerThatGoesOnAndFindsUsOnANewConnectionKeepsNoKeyAndDeletesNoLock(t *testing.T) {
	for _, deny := range []bool{false, true} {
		t.Run(fmt.Sprintf("CLIENT KILL denied %v", deny), func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				if deny {
					each(r.nodes, func(node *fakeredis.Node) { node.Deny("client|kill") })
				}
				first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
				each(r.nodes[:2], (*fakeredis.Node).Pause)
				require.ErrorIs(t, first.Unlock(t.Context()), redlock.ErrNoQuorum)
				_, err := r.TryLock(t.Context(), "b", redlock.WithTTL(time.Minute))
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				advance(5 * time.Second) // the connections have been given up
				each(r.nodes[:2], (*fakeredis.Node).Resume)
				advance(time.Second)
				second := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithAutoRenew())
				requireStaysHeld(r, second)
				r.requireKeys("b", 0)
			})
		})
	}
}

func TestCloseLeavesALockThatIsDetachedAtTheSameMoment(t *testing.T) {
	t.Parallel()
	for range 5 {
		bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
			r.connect()
			var locks []*redlock.Lock
			for i := range 100 {
				locks = append(locks, r.mustLock(r.Manager, fmt.Sprint("a", i)))
			}
			done := make(chan struct{})
			var detached []*redlock.Lock
			go func() {
				defer close(done)
				for _, l := range locks {
					if l.Detach() == nil {
						detached = append(detached, l)
					}
				}
			}()
			require.NoError(t, r.Close(t.Context()))
			<-done
			synctest.Wait()
			for _, l := range detached {
				r.requireKeys(l.Resource(), 3)
			}
		})
		if t.Failed() {
			return
		}
	}
}

func TestCloseReleasesNoLockWhoseTimeIsOverAlsoWhereItsTimerIsLate(t *testing.T) {
	for range 5 {
		bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
			old := r.mustLock(r.Manager, "a", redlock.WithTTL(2*time.Second))
			successor := resumeElsewhere(r, old)
			sleep(time.Until(old.Until())) // its timer is due at this moment, too
			require.NoError(t, r.Close(t.Context()))
			require.ErrorIs(t, old.Err(), redlock.ErrExpired)
			r.requireKeys("a", 3)
			require.NoError(t, successor.Err())
		})
		if t.Failed() {
			return
		}
	}
}

func TestADetachedLockIsReleasedNowhereAlsoWhereAnAcquireWasInDoubt(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[2].Pause()
		first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"))
		r.mustUnlock(first)
		second := r.mustLock(r.Manager, "a", redlock.WithToken("mine"))
		advance(3 * time.Second)
		require.NoError(t, second.Detach())
		r.nodes[2].Resume()
		r.nodes[2].Set("a", "mine", time.Minute) // as its successor heals it
		advance(cleanupTime)
		r.requireKeys("a", 3)
		advance(time.Minute) // else Close reports the key, which may be that of the first lock
	})
}

func TestAKeyWithoutExpiryThatAnEarlierUseOfATokenHasLeftIsReleasedHoweverLateTheNodeObeys(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		refuse := func(line string) {
			r.nodes[2].FailWith("set", line)
			r.nodes[2].FailWith("del", line)
		}
		first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithNoExpiry())
		refuse("LOADING Redis is loading the dataset in memory")
		r.mustUnlock(first)
		r.mustUnlock(r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(2*time.Second)))
		advance(10 * time.Second)
		refuse("")
		advance(cleanupTime)
		r.requireKeys("a", 0)
	})
}

// A lock without expiry that is detached at once has no expiry on a slower node either.
func TestDetach_NoExpirySlowNode(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[2].SetDelay(rtt/2, rtt/2)
		lock, err := r.TryLock(t.Context(), "a", redlock.WithNoExpiry())
		require.NoError(t, err)
		require.NoError(t, lock.Detach())
		advance(time.Minute)
		r.requireKeys("a", 3)
	})
}

package redlock_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func TestALockIsResumedByItsResourceAndToken(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.setKeys(8*time.Second, 8*time.Second, 8*time.Second)
		lock, err := r.Resume(t.Context(), "a", "mine", redlock.WithCarry("carried"))
		if err != nil {
			t.Fatal(err)
		}
		if !lock.Valid() || lock.Token() != "mine" || lock.TTL() != 10*time.Second || lock.Carry() != "carried" {
			t.Errorf("got %v", lock)
		}
		if held := r.Held(); !slices.Contains(held, lock) {
			t.Errorf("the manager holds %v", held)
		}
		require.NoError(t, lock.Extend(t.Context(), 0))
		advance(0) // a majority is enough for Extend
		if left := r.nodes[0].PTTL("a"); left != 10*time.Second {
			t.Errorf("the node keeps it for %v", left)
		}
		r.mustUnlock(lock)
		advance(time.Second)
		r.requireKeys("a", 0)
	})
}

func TestAResumedLockIsValidForWhatAMajorityKeepsCountedFromTheQuestion(t *testing.T) {
	for _, row := range []struct {
		kept []time.Duration // in seconds, see setKeys
		want time.Duration   // 0: no expiry
	}{
		{[]time.Duration{5, 7, 6}, 6},
		{[]time.Duration{5, 7, -1}, 5},
		{[]time.Duration{5, 0, 6}, 6},
		{[]time.Duration{5, 0, 0}, 0},
		{[]time.Duration{9, 8, 7, 6}, 7},
	} {
		bubble(t, len(row.kept), redlock.Config{Margin: time.Second, DriftFactor: 0.1}, func(t *testing.T, r *rig) {
			r.connect()
			for i := range row.kept {
				row.kept[i] *= time.Second
			}
			r.setKeys(row.kept...)
			each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(0, 100*time.Millisecond) })
			start := time.Now()
			lock, err := r.Resume(t.Context(), "a", "mine", redlock.WithTTL(20*time.Second))
			switch {
			case err != nil:
				t.Error(err)
			case row.want == 0:
				if lock.TTL() != 0 || !lock.Until().IsZero() || lock.Remaining() != math.MaxInt64 {
					t.Errorf("%v: got %v", row.kept, lock)
				}
			case lock.Until().Sub(start) != row.want*time.Second*9/10-1002*time.Millisecond:
				t.Errorf("%v: until %v", row.kept, lock.Until().Sub(start))
			}
		})
	}
}

func TestALockThatAMajorityDoesNotKeepUnderTheTokenIsNotHeld(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		for name, set := range map[string]func(){
			"free":          func() {},
			"another's":     func() { r.setKeys(-1, -1, -1) },
			"on a minority": func() { r.setKeys(time.Minute) },
			"a part of it":  func() { r.setKeys(-1, -1); r.nodes[2].Set("a", "mine2", 0) },
			"no string":     func() { r.nodes[0].Do("RPUSH", "a", "mine"); r.nodes[1].Do("RPUSH", "a", "mine") },
		} {
			each(r.nodes, (*fakeredis.Node).FlushAll)
			set()
			before := fmt.Sprint(r.nodes[0].Do("DUMP", "a"), r.nodes[1].Do("DUMP", "a"), r.nodes[2].Do("DUMP", "a"))
			_, err := r.Resume(t.Context(), "a", "mine")
			if !errors.Is(err, redlock.ErrNotHeld) || errors.Is(err, redlock.ErrExpired) || errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("%s: got %v", name, err)
			}
			advance(time.Second)
			if fmt.Sprint(r.nodes[0].Do("DUMP", "a"), r.nodes[1].Do("DUMP", "a"), r.nodes[2].Do("DUMP", "a")) != before {
				t.Errorf("%s: what a node has was changed", name)
			}
		}
	})
}

func TestMissingAnswersThatCouldChangeWhetherALockIsHeldAreNoQuorum(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setKeys(time.Minute, -1, time.Minute)
		r.nodes[2].Kill()
		_, err := r.Resume(t.Context(), "a", "mine")
		if !errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrNotHeld) {
			t.Errorf("got %v", err)
		}
		r.setKeys(-1)
		if _, err := r.Resume(t.Context(), "a", "mine"); !errors.Is(err, redlock.ErrNotHeld) {
			t.Errorf("whatever the third would say: got %v", err)
		}
	})
}

func TestATokenThatThisManagerHoldsIsAlreadyHeldWithoutAskingAnybody(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string][]redlock.LockOption{
		"a random token": nil, "a given one": {redlock.WithToken("mine")},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		token := r.mustLock(r.Manager, "a", opts...).Token()
		each(r.nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		_, resumed := r.Resume(t.Context(), "a", token)
		_, tried := r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		_, waited := r.Lock(t.Context(), "a", redlock.WithToken("mine"))
		for _, err := range []error{resumed, tried, waited} {
			if opts != nil && (!errors.Is(err, redlock.ErrAlreadyHeld) || !errors.Is(err, redlock.ErrTaken)) {
				t.Errorf("got %v", err)
			}
		}
		if !errors.Is(resumed, redlock.ErrAlreadyHeld) || opts != nil && time.Since(start) > 0 {
			t.Errorf("got %v after %v", resumed, time.Since(start))
		}
		each(r.nodes, (*fakeredis.Node).Resume)
		advance(15 * time.Second) // the keys of the unanswered attempts expire
	})
}

// The way back after a restart: the token is tried, it holds the lock, and the
// lock is resumed.
func TestALockThatTheTokenHoldsIsResumedAtOnceAndThenReleasedEverywhere(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"free": func(*fakeredis.Node) {}, "dead": (*fakeredis.Node).Kill, "silent": (*fakeredis.Node).Pause,
	}, func(t *testing.T, r *rig, third func(*fakeredis.Node)) {
		r.setKeys(0, 0, 0)
		r.connect()
		third(r.nodes[2])
		if _, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine")); !errors.Is(err, redlock.ErrAlreadyHeld) {
			t.Errorf("got %v", err)
		}
		lock, err := r.Resume(t.Context(), "a", "mine")
		if err != nil {
			t.Fatal(err)
		}
		r.mustUnlock(lock)
		r.clearFaults(2)
		advance(cleanupTime)
		r.requireKeys("a", 0)
	})
}

func TestALostTryWithAGivenTokenIsReleasedOnlyWhereItWasGranted(t *testing.T) {
	bubble(t, 5, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		r.nodes[0].Set("a", "mine", time.Minute) // an earlier use, by another process
		each(r.nodes[1:4], func(node *fakeredis.Node) { node.Set("a", "thief", time.Minute) })
		if _, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine")); !errors.Is(err, redlock.ErrTaken) {
			t.Errorf("got %v", err)
		}
		advance(20 * time.Second)
		if r.nodes[0].Get("a") != "mine" || r.nodes[4].Exists("a") {
			t.Errorf("the earlier use has %q; the grant stands: %v", r.nodes[0].Get("a"), r.nodes[4].Exists("a"))
		}
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// resumeElsewhere has another manager resume lock, with renewal.
func resumeElsewhere(r *rig.Rig, lock *redlock.Lock) (successor *redlock.Lock) {
	r.T.Helper()
	m := r.NewManager(redlock.Config{TTL: 2 * time.Second})
	successor, err := m.Resume(r.T.Context(), "a", lock.Token(), redlock.WithAutoRenew())
	require.NoError(r.T, err)
	return successor
}

// requireStaysHeld requires that holder is valid and on every node after 10s.
func requireStaysHeld(r *rig.Rig, holder *redlock.Lock) {
	r.T.Helper()
	faketime.Advance(10 * time.Second)
	require.NoError(r.T, holder.Err())
	r.RequireKeys("a", len(r.Nodes))
}

// Resume returns a lock for a resource and token that can be extended and released like any other.
func TestResume_Lifecycle(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(8*time.Second, 8*time.Second, 8*time.Second)
		lock, err := r.Resume(t.Context(), "a", "mine", redlock.WithCarry("carried"))
		require.NoError(t, err)
		require.Equal(t, "Valid", lock.Valid(), true)
		require.Equal(t, "Token", lock.Token(), "mine")
		require.Equal(t, "TTL", lock.TTL(), 10*time.Second)
		require.Equal(t, "Carry", lock.Carry(), "carried")
		if held := r.Held(); !slices.Contains(held, lock) {
			t.Errorf("Held = %v, want the resumed lock", held)
		}
		require.NoError(t, lock.Extend(t.Context(), 0))
		faketime.Advance(0) // a majority is enough for Extend
		require.Equal(t, "PTTL", r.Nodes[0].PTTL("a"), 10*time.Second)
		r.MustUnlock(lock)
		faketime.Advance(time.Second)
		r.RequireKeys("a", 0)
	})
}

// A resumed lock is valid for the TTL that a majority has left, counted from before the request.
func TestResume_Validity(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		kept []time.Duration // in seconds, see Rig.SetKeys
		want time.Duration   // 0: no expiry
	}{
		{[]time.Duration{5, 7, 6}, 6},
		{[]time.Duration{5, 7, -1}, 5},
		{[]time.Duration{5, 0, 6}, 6},
		{[]time.Duration{5, 0, 0}, 0},
		{[]time.Duration{9, 8, 7, 6}, 7},
	} {
		rig.Bubble(t, len(row.kept), redlock.Config{Margin: time.Second, DriftFactor: 0.1}, func(t *testing.T, r *rig.Rig) {
			r.Connect()
			for i := range row.kept {
				row.kept[i] *= time.Second
			}
			r.SetKeys(row.kept...)
			rig.Each(r.Nodes, func(node *fakeredis.Node) { node.SetDelay(0, 100*time.Millisecond) })
			start := time.Now()
			lock, err := r.Resume(t.Context(), "a", "mine", redlock.WithTTL(20*time.Second))
			require.NoError(t, err)
			if row.want == 0 {
				requireNoExpiry(t, lock)
				return
			}
			want := row.want*time.Second*9/10 - 1002*time.Millisecond
			require.Equal(t, fmt.Sprint("validity with the TTLs ", row.kept), lock.Until().Sub(start), want)
		})
	}
}

// Resume fails with ErrNotHeld and changes nothing unless a majority has the token.
func TestResume_NotHeld(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		for name, set := range map[string]func(){
			"free":          func() {},
			"another's":     func() { r.SetKeys(-1, -1, -1) },
			"on a minority": func() { r.SetKeys(time.Minute) },
			"a part of it":  func() { r.SetKeys(-1, -1); r.Nodes[2].Set("a", "mine2", 0) },
			"no string":     func() { r.Nodes[0].Do("RPUSH", "a", "mine"); r.Nodes[1].Do("RPUSH", "a", "mine") },
		} {
			rig.Each(r.Nodes, (*fakeredis.Node).FlushAll)
			set()
			before := fmt.Sprint(r.Nodes[0].Do("DUMP", "a"), r.Nodes[1].Do("DUMP", "a"), r.Nodes[2].Do("DUMP", "a"))
			_, err := r.Resume(t.Context(), "a", "mine")
			if !errors.Is(err, redlock.ErrNotHeld) || errors.Is(err, redlock.ErrExpired) || errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("%s: Resume = %v, want ErrNotHeld only", name, err)
			}
			faketime.Advance(time.Second)
			if fmt.Sprint(r.Nodes[0].Do("DUMP", "a"), r.Nodes[1].Do("DUMP", "a"), r.Nodes[2].Do("DUMP", "a")) != before {
				t.Errorf("%s: Resume changed a key", name)
			}
		}
	})
}

// Resume fails with ErrNoQuorum only if the missing replies could change the result.
func TestResume_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(time.Minute, -1, time.Minute)
		r.Nodes[2].Kill()
		_, err := r.Resume(t.Context(), "a", "mine")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.NotErrorIs(t, err, redlock.ErrNotHeld)
		r.SetKeys(-1)
		_, err = r.Resume(t.Context(), "a", "mine")
		require.ErrorIs(t, err, redlock.ErrNotHeld)
	})
}

// Resume, TryLock and Lock fail without a request if the manager already holds the lock with that
// token.
func TestResume_AlreadyHeld(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string][]redlock.LockOption{
		"random token": nil, "chosen token": {redlock.WithToken("mine")},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		token := r.MustLock(r.Manager, "a", opts...).Token()
		rig.Each(r.Nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		_, resumed := r.Resume(t.Context(), "a", token)
		_, tried := r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		_, waited := r.Lock(t.Context(), "a", redlock.WithToken("mine"))
		for _, err := range []error{resumed, tried, waited} {
			if opts != nil && (!errors.Is(err, redlock.ErrAlreadyHeld) || !errors.Is(err, redlock.ErrTaken)) {
				t.Errorf("error = %v, want ErrAlreadyHeld and ErrTaken", err)
			}
		}
		if !errors.Is(resumed, redlock.ErrAlreadyHeld) || opts != nil && time.Since(start) > 0 {
			t.Errorf("Resume = %v after %v, want ErrAlreadyHeld without a request", resumed, time.Since(start))
		}
		rig.Each(r.Nodes, (*fakeredis.Node).Resume)
		faketime.Advance(15 * time.Second) // the keys of the unanswered attempts expire
	})
}

// After a restart, a process finds that its token holds the lock, resumes it, and can release it on
// every node.
func TestResume_AfterRestart(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"free": func(*fakeredis.Node) {}, "dead": (*fakeredis.Node).Kill, "silent": (*fakeredis.Node).Pause,
	}, func(t *testing.T, r *rig.Rig, third func(*fakeredis.Node)) {
		r.SetKeys(0, 0, 0)
		r.Connect()
		third(r.Nodes[2])
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		lock, err := r.Resume(t.Context(), "a", "mine")
		require.NoError(t, err)
		r.MustUnlock(lock)
		r.ClearFaults(2)
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 0)
	})
}

// Resume keeps the token intact when only some nodes store a fencing token with it.
func TestResume_MixedFences(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Set("a", "job1\x1f42", time.Minute)
		r.Nodes[1].Set("a", "job1", time.Minute)
		lock, err := r.Resume(t.Context(), "a", "job1")
		require.NoError(t, err)
		r.MustExtend(lock, time.Hour)
		faketime.Advance(time.Second)
	})
}

// Resume returns at its deadline.
func TestResume_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.Resume(ctx, "b", "mine")
		return err
	})
}

// Resume looks for the token only under the resource that it is given.
func TestResume_OtherResource(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(0, 0, 0)
		_, err := r.Resume(t.Context(), "b", "mine")
		require.ErrorIs(t, err, redlock.ErrNotHeld)
	})
}

// The token of an ended lock is not held, also while others read.
func TestResume_BesideReaders(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		expired := r.MustLock(r.Manager, "a")
		faketime.Advance(expired.TTL() + time.Second)
		reader := r.MustLock(r.NewManager(redlock.Config{}), "a", asReader)
		_, err := r.Resume(t.Context(), "a", expired.Token())
		require.ErrorIs(t, err, redlock.ErrNotHeld)
		require.Equal(t, "the error is a ConfigError", errors.As(err, new(*redlock.ConfigError)), false)
		requirelock.Held(t, reader)
	})
}

package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// The errors of calls, and the sentinel errors that they match, are those in testdata/calls.golden.
func TestGolden_Calls(t *testing.T) {
	t.Parallel()
	golden := "The errors of calls, and what each one matches.\n"
	for _, c := range callErrors {
		err := c.err(t)
		if err == nil {
			t.Errorf("%s: no error", c.what)
			continue
		}
		text := linuxErrorTexts.Replace(err.Error())
		if strings.ContainsAny(text, "\n\r\t") || strings.Count(text, "redlock: ") != 1 {
			t.Errorf("%s: error = %q, want one line with one \"redlock: \"", c.what, text)
		}
		golden += fmt.Sprintf("\n%s\n\t%s\n", c.what, text)
		if names := matched(err); len(names) > 0 {
			golden += fmt.Sprintf("\tmatches %s\n", strings.Join(names, ", "))
		}
	}
	compareWithGolden(t, filepath.Join("testdata", "calls.golden"), golden)
}

// matched returns the names of the sentinel errors that err matches.
func matched(err error) (names []string) {
	for _, target := range []struct {
		name string
		err  error
	}{
		{"ErrTaken", redlock.ErrTaken}, {"ErrAlreadyHeld", redlock.ErrAlreadyHeld}, {"ErrNoQuorum", redlock.ErrNoQuorum},
		{"ErrNotHeld", redlock.ErrNotHeld}, {"ErrExpired", redlock.ErrExpired},
		{"ErrLost", redlock.ErrLost}, {"ErrReleased", redlock.ErrReleased},
		{"ErrNoExpiry", redlock.ErrNoExpiry}, {"ErrClosed", redlock.ErrClosed},
		{"context.Canceled", context.Canceled}, {"context.DeadlineExceeded", context.DeadlineExceeded},
	} {
		if errors.Is(err, target.err) {
			names = append(names, target.name)
		}
	}
	return names
}

// onThree returns the error of a call on three connected nodes. They reply a millisecond apart, so
// that the number of replies that decide a round is always the same.
func onThree(f func(t *testing.T, r *rig.Rig) error) func(t *testing.T) error {
	return func(t *testing.T) (err error) {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Connect()
			for i, node := range r.Nodes {
				node.SetDelay(0, time.Duration(i+1)*time.Millisecond)
			}
			err = f(t, r)
		})
		return err
	}
}

// withLock is onThree for a call that needs a lock on "report".
func withLock(
	f func(t *testing.T, r *rig.Rig, lock *redlock.Lock) error, opts ...redlock.LockOption,
) func(t *testing.T) error {
	return onThree(func(t *testing.T, r *rig.Rig) error { return f(t, r, r.MustLock(r.Manager, "report", opts...)) })
}

// tryLockReport returns the error of TryLock for "report".
func tryLockReport(ctx context.Context, r *rig.Rig, opts ...redlock.LockOption) error {
	_, err := r.TryLock(ctx, "report", opts...)
	return err
}

// holdElsewhere has another manager acquire "report".
func holdElsewhere(r *rig.Rig, opts ...redlock.LockOption) {
	r.T.Helper()
	holder := r.NewManager(redlock.Config{Owner: "web-1:815"})
	r.MustLock(holder, "report", append(opts, redlock.WithTTL(time.Hour))...)
	faketime.Advance(time.Second) // for the nodes that a majority does not wait for
}

// forceUnlockReport has another manager force-unlock "report".
func forceUnlockReport(r *rig.Rig) {
	r.T.Helper()
	require.NoError(r.T, r.NewManager(redlock.Config{}).ForceUnlock(r.T.Context(), "report"))
}

// killNodes kills nodes, and waits until the manager has noticed.
func killNodes(r *rig.Rig, nodes ...int) {
	for _, i := range nodes {
		r.Nodes[i].Kill()
	}
	faketime.Advance(time.Second)
}

var callErrors = []errorCase{
	{"Do whose function returned the error of its ctx, since the lock was lost", onThree(func(
		t *testing.T, r *rig.Rig,
	) error {
		return r.Do(t.Context(), "report", func(ctx context.Context, _ *redlock.Lock) error {
			forceUnlockReport(r)
			<-ctx.Done()
			return fmt.Errorf("page 7: %w", ctx.Err())
		})
	})},
	{"somebody else has it", onThree(func(t *testing.T, r *rig.Rig) error {
		holdElsewhere(r)
		return tryLockReport(t.Context(), r)
	})},
	{"somebody else had it until ctx ended", onThree(func(t *testing.T, r *rig.Rig) error {
		holdElsewhere(r)
		_, err := r.Lock(rig.WithTimeout(t, time.Second), "report")
		return err
	})},
	{"this manager had it until ctx ended", withLock(func(t *testing.T, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.Lock(rig.WithTimeout(t, time.Second), "report")
		return err
	})},
	{"it is held under the token that was given", onThree(func(t *testing.T, r *rig.Rig) error {
		holdElsewhere(r, redlock.WithToken("run-42"))
		return tryLockReport(t.Context(), r, redlock.WithToken("run-42"))
	})},
	{"this manager holds it under the token that was given", withLock(func(
		t *testing.T, r *rig.Rig, _ *redlock.Lock,
	) error {
		return tryLockReport(t.Context(), r, redlock.WithToken("run-42"))
	}, redlock.WithToken("run-42"))},
	{"two nodes are silent", onThree(func(t *testing.T, r *rig.Rig) error {
		r.Nodes[1].Pause()
		r.Nodes[2].Pause()
		return tryLockReport(t.Context(), r)
	})},
	{"the replicas did not confirm in time", onThree(func(t *testing.T, r *rig.Rig) error {
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 1}}})
		_, err := m.TryLock(t.Context(), "report")
		return err
	})},
	{"ctx ended before the call", onThree(func(t *testing.T, r *rig.Rig) error {
		return tryLockReport(rig.CanceledContext(t), r)
	})},
	{"Extend of a lock whose time is over", withLock(func(t *testing.T, _ *rig.Rig, lock *redlock.Lock) error {
		faketime.Advance(time.Minute)
		return lock.Extend(t.Context(), 0)
	})},
	{"Unlock of a lock whose time is over", withLock(func(t *testing.T, _ *rig.Rig, lock *redlock.Lock) error {
		faketime.Advance(time.Minute)
		return lock.Unlock(t.Context())
	})},
	{"one more Extend of it", withLock(func(t *testing.T, r *rig.Rig, lock *redlock.Lock) error {
		forceUnlockReport(r)
		_ = lock.Extend(t.Context(), 0)
		return lock.Extend(t.Context(), 0)
	})},
	{"Unlock of a lock that was dropped", withLock(func(t *testing.T, r *rig.Rig, lock *redlock.Lock) error {
		forceUnlockReport(r)
		return lock.Unlock(t.Context())
	})},
	{"Extend of a lock without expiry", withLock(func(t *testing.T, _ *rig.Rig, lock *redlock.Lock) error {
		return lock.Extend(t.Context(), 0)
	}, redlock.WithNoExpiry())},
	{"Resume under a token that nobody has", onThree(func(t *testing.T, r *rig.Rig) error {
		_, err := r.Resume(t.Context(), "report", "run-42")
		return err
	})},
	{"ForceUnlock of what is no lock", onThree(func(t *testing.T, r *rig.Rig) error {
		r.Nodes[0].Do("RPUSH", "report", "no", "lock")
		r.Nodes[1].Set("report", strings.Repeat("x", 2000), 0)
		return r.ForceUnlock(t.Context(), "report")
	})},
	{"ForceUnlockAll without a majority", onThree(func(t *testing.T, r *rig.Rig) error {
		killNodes(r, 0, 1)
		_, err := r.ForceUnlockAll(t.Context(), "rep")
		return err
	})},
	{"Do whose work failed, and whose lock was over", onThree(func(t *testing.T, r *rig.Rig) error {
		return r.Do(t.Context(), "report", func(_ context.Context, lock *redlock.Lock) error {
			<-lock.Done()
			return errors.New("page 7 is missing")
		}, redlock.WithMaxHold(time.Second))
	})},
	{"a call after Close", onThree(func(t *testing.T, r *rig.Rig) error {
		if err := r.Close(t.Context()); err != nil {
			return err
		}
		return tryLockReport(t.Context(), r)
	})},
	{"Close with a silent node", withLock(func(t *testing.T, r *rig.Rig, _ *redlock.Lock) error {
		r.Nodes[1].Pause()
		err := r.Close(rig.WithTimeout(t, time.Second))
		r.Nodes[1].Resume()
		return err
	})},
}

package redlock_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// startWork calls Do with a function that ignores its context, and returns when release is called or the test ends.
func startWork(r *rig.Rig, resource string, opts ...redlock.LockOption) (release func()) {
	ctx, release := context.WithCancel(r.T.Context())
	go func() {
		_ = r.Do(context.Background(), resource, func(context.Context, *redlock.Lock) error {
			<-ctx.Done()
			return nil
		}, opts...)
	}()
	return release
}

// Close leaves the key of a function that does not return, names it, and waits no longer than for the nodes or than
// WithMaxHold allows. It releases the other locks at once.
func TestClose_FunctionRunsOn(t *testing.T) {
	t.Parallel()
	type row struct {
		opts           []redlock.LockOption
		deadline, wait time.Duration
		fate           string
	}
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]row{
		"default":       {nil, 0, 1200 * time.Millisecond, "left to expire"},
		"done already":  {nil, -1, 250 * time.Millisecond, "left to expire"},
		"long deadline": {nil, time.Minute, time.Minute, "left to expire"},
		"WithMaxHold": {
			[]redlock.LockOption{redlock.WithMaxHold(25 * time.Second)}, time.Hour, 25 * time.Second, "expire",
		},
		"reader":          {[]redlock.LockOption{redlock.WithShared()}, 0, 1200 * time.Millisecond, "left to expire"},
		"no expiry":       {[]redlock.LockOption{redlock.WithNoExpiry()}, time.Minute, time.Minute, "ForceUnlock"},
		"permanent token": {rig.PermanentJob, 0, 1200 * time.Millisecond, "ForceUnlock"},
	}, func(t *testing.T, r *rig.Rig, row row) {
		r.MustLock(r.Manager, "idle", rig.PermanentJob...)
		startWork(r, "a", row.opts...)
		synctest.Wait()
		ctx := t.Context()
		if row.deadline != 0 {
			ctx = rig.WithTimeout(t, row.deadline)
		}
		start, closed := time.Now(), make(chan error)
		go func() { closed <- r.Close(ctx) }()
		synctest.Wait()
		r.RequireKeys("idle", 0)
		require.ErrorContains(t, <-closed, `["a"]`, row.fate)
		require.Equal(t, "the time of Close", time.Since(start), row.wait)
		r.RequireKeys("a", 3)
	})
}

// A function that ignores its context for two TTLs keeps others out until it returns, although its lock has ended.
func TestClose_KeepsKeys(t *testing.T) {
	t.Parallel()
	forEachKind(t, 3, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		const stopping = 21 * time.Second
		time.AfterFunc(stopping, startWork(r, "a", opts...))
		synctest.Wait()
		lock, start, closed := r.Held()[0], time.Now(), make(chan error, 1)
		go func() { closed <- r.Close(rig.WithTimeout(t, 30*time.Second)) }()
		synctest.Wait()
		require.ErrorIs(t, lock.Err(), redlock.ErrReleased)
		_, err := r.NewManager(redlock.Config{}).Lock(t.Context(), lock.Resource())
		require.NoError(t, err)
		require.Between(t, "the rival's wait", time.Since(start), stopping, stopping+rig.GraceRetry)
		require.NoError(t, <-closed)
	})
}

// Close retries a failed renewal, and gives up when the keys have expired.
func TestClose_RenewalFails(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		startWork(r, "a")
		synctest.Wait()
		failAt := func(d time.Duration, line string) { time.AfterFunc(d, func() { r.Nodes[0].FailWith("evalsha", line) }) }
		failAt(time.Second, "BUSY a script is running")
		failAt(8*time.Second, "")
		failAt(20*time.Second, "BUSY a script is running")
		start := time.Now()
		require.ErrorIs(t, r.Close(rig.WithTimeout(t, time.Hour)), redlock.ErrExpired)
		require.Between(t, "the time of Close", time.Since(start), 26*time.Second, 30*time.Second)
	})
}

// Each lock is released when its own function has returned, and is reported once.
func TestClose_ManyFunctions(t *testing.T) {
	t.Parallel()
	var released, kept int
	hooks := redlock.WithHooks(redlock.Hooks{Released: func(e redlock.LockEvent) {
		if e.Err == nil {
			released++
		} else {
			kept++
		}
	}})
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const prompt, stuck = 1500, 12
		time.AfterFunc(time.Second, startWork(r, "permanent", rig.PermanentJob...))
		for i := range prompt {
			time.AfterFunc(time.Second, startWork(r, fmt.Sprint("prompt", i)))
		}
		for i := range stuck {
			startWork(r, fmt.Sprint("stuck", i))
		}
		synctest.Wait()
		closed := make(chan error)
		go func() { closed <- r.Close(t.Context()) }()
		faketime.Advance(999 * time.Millisecond)
		require.Equal(t, "keys while all run", len(r.Nodes[0].Keys()), 1+prompt+stuck)
		faketime.Advance(100 * time.Millisecond)
		require.Equal(t, "keys afterwards", len(r.Nodes[0].Keys()), stuck)
		require.ErrorContains(t, <-closed, `"stuck0"`, "and 2 more")
		require.Equal(t, "released", released, 1+prompt)
		require.Equal(t, "kept", kept, stuck)
	}, hooks)
}

// Close inside the function waits for itself, but not forever.
func TestClose_InsideFunction(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		err := r.Do(t.Context(), "a", func(context.Context, *redlock.Lock) error { return r.Close(t.Context()) })
		require.ErrorContains(t, err, `still running under ["a"]`)
		r.RequireKeys("a", 1)
	})
}

// In the margin after WithMaxHold, Close also releases a lock only when its function has returned.
func TestClose_FunctionInMargin(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{Margin: 3 * time.Second}
	rig.ForEachCase(t, 3, cfg, map[string][]redlock.LockOption{
		"generated token": nil, "caller-chosen token": {rig.JobToken},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		opts = append(opts, redlock.WithMaxHold(time.Second))
		startWork(r, "stuck", opts...)
		time.AfterFunc(2*time.Second, startWork(r, "prompt", opts...))
		faketime.Advance(1500 * time.Millisecond)
		require.Equal(t, "valid locks", len(r.Held()), 0)
		require.ErrorContains(t, r.Close(t.Context()), `["stuck"]`)
		r.RequireKeys("stuck", 3)
		r.RequireKeys("prompt", 0)
	})
}

// While Close waits for a function, it retries the pending releases.
func TestClose_PendingBesideFunction(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{TTL: time.Hour}, func(t *testing.T, r *rig.Rig) {
		startWork(r, "stuck")
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[0].FailWith("evalsha", "BUSY a script is running")
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		faketime.Advance(8100 * time.Millisecond) // the retries have backed off
		r.Nodes[0].FailWith("evalsha", "")
		err := r.Close(t.Context())
		require.ErrorContains(t, err, `["stuck"]`)
		require.Equal(t, "unconfirmed keys in "+err.Error(), strings.Contains(err.Error(), "unconfirmed"), false)
		r.RequireKeys("a", 0)
	})
}

// When the functions have returned, Close does not wait for a key that it cannot release.
func TestClose_AbandonedBesideFunction(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{TTL: time.Hour}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", rig.JobToken)
		time.AfterFunc(100*time.Millisecond, startWork(r, "prompt"))
		synctest.Wait()
		failWith := func(line string) {
			rig.Each([]string{"evalsha", "get"}, func(command string) { r.Nodes[0].FailWith(command, line) })
		}
		failWith("BUSY a script is running")
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		time.AfterFunc(50*time.Millisecond, func() { failWith("") })
		start := time.Now()
		require.ErrorContains(t, r.Close(rig.WithTimeout(t, time.Minute)), "caller-chosen token")
		require.Between(t, "the time of Close", time.Since(start), 100*time.Millisecond, time.Second)
	})
}

// A function that calls Unlock after Close has ended its lock is still running.
func TestClose_UnlockInFunction(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		_ = r.Do(t.Context(), "a", func(ctx context.Context, lock *redlock.Lock) error {
			go func() { _ = r.Close(t.Context()) }()
			<-ctx.Done()
			require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrClosed)
			faketime.Advance(time.Second)
			r.RequireKeys("a", 1)
			return nil
		})
	})
}

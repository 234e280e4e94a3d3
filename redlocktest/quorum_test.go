package redlocktest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// No goroutine outlives the test, whatever the state of the nodes. A leaked one would make the bubble
// panic.
func TestQuorum_NoLeak(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		waiter := make(chan error, 1)
		t.Cleanup(func() { // after that of New
			require.ErrorIs(t, require.Receive(t, "the waiter", waiter), redlock.ErrClosed)
		})
		q := redlocktest.New(t, 5)
		acquire(t, q.Manager, "renewed", redlock.WithAutoRenew())
		acquire(t, q.Manager, "report", redlock.WithTTL(time.Hour))
		go func() {
			_, err := q.Manager.Lock(context.Background(), "report")
			waiter <- err
		}()
		synctest.Wait()
		q.StopNode(0)
		q.PauseNode(1)
		q.StopNode(2)
		q.StartNode(2)
		faketime.Advance(time.Minute)
		q.PauseNode(3)
		faketime.Advance(time.Second) // leaves requests without a reply
	})
}

// StopNode, StartNode, PauseNode and ResumeNode have no effect on a node in a state to which they do not
// apply.
func TestQuorum_FaultOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 1)
		tryLock := func() error {
			_, err := q.Manager.TryLock(t.Context(), "report", redlock.WithTTL(time.Hour))
			return err
		}
		require.NoError(t, tryLock())
		for _, tc := range []struct {
			what string
			do   []func(int)
			want error // of TryLock for the lock that was held before
		}{
			{"starting a paused node does nothing", []func(int){q.PauseNode, q.StartNode, q.ResumeNode}, redlock.ErrTaken},
			{"a stopped node comes back empty", []func(int){q.PauseNode, q.StopNode, q.PauseNode, q.StartNode}, nil},
			{"resuming or starting a running node does nothing", []func(int){q.ResumeNode, q.StartNode}, redlock.ErrTaken},
		} {
			for _, do := range tc.do {
				do(0)
			}
			faketime.Advance(time.Second) // the manager reconnects
			if err := tryLock(); !errors.Is(err, tc.want) {
				t.Errorf("%s: TryLock = %v, want %v", tc.what, err, tc.want)
			}
		}
	})
}

// StopNode stops the given node at once, and StartNode restarts it without its keys.
func TestQuorum_StopNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		acquire(t, q.Manager, "report", redlock.WithTTL(time.Hour))
		q.StopNode(1)
		wantNodes(t, q, "locked unavailable locked")
		q.StartNode(1)
		faketime.Advance(time.Second) // the manager reconnects
		wantNodes(t, q, "locked free locked")
	})
}

// A paused node does not reply. When it resumes, it executes the commands that it has received,
// even if their callers have timed out.
func TestQuorum_PauseNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 2)
		lock := acquire(t, q.Manager, "report", redlock.WithTTL(time.Minute))
		q.PauseNode(1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, lock.Extend(ctx, time.Hour), redlock.ErrNoQuorum, context.DeadlineExceeded)
		q.ResumeNode(1)
		state, err := q.Manager.Inspect(t.Context(), "report")
		require.NoError(t, err)
		require.Between(t, "Remaining on the resumed node", state.Nodes[1].Remaining, 59*time.Minute, time.Hour)

		q.PauseNode(1)
		wantNodes(t, q, "locked unavailable")
	})
}

// A paused minority delays Inspect, which waits for every node, by the manager's timeout. It does not delay TryLock.
func TestQuorum_PausedMinority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		q.PauseNode(2)
		defer q.ResumeNode(2)
		start := time.Now()
		acquire(t, q.Manager, "report")
		require.Equal(t, "duration of TryLock", time.Since(start), 0)
		_, err := q.Manager.Inspect(t.Context(), "report")
		require.NoError(t, err)
		require.Equal(t, "duration of Inspect", time.Since(start), 5*time.Second)
	})
}

// Advance by more than the TTL expires a reader.
func TestQuorum_AdvanceReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		reader := acquire(t, q.Manager, "report", redlock.WithShared())
		q.Advance(reader.TTL() + time.Millisecond)
		require.ErrorIs(t, reader.Extend(t.Context(), 0), redlock.ErrLost)
	})
}

// Advance moves the clocks of the nodes by the given time, and not the holder's.
func TestQuorum_Advance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		lock := acquire(t, q.Manager, "report", redlock.WithTTL(time.Minute))
		q.Advance(59 * time.Second)
		wantNodes(t, q, "locked locked locked")
		q.Advance(2 * time.Second)
		wantNodes(t, q, "free free free")
		require.Equal(t, "Valid", lock.Valid(), true)
	})
}

// Close ends the manager's locks and shuts the nodes down.
func TestQuorum_Close(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		other, err := redlock.New(redlock.Config{Nodes: q.Nodes()})
		require.NoError(t, err)
		defer other.Close(t.Context())
		lock := acquire(t, q.Manager, "report")
		requirelock.Taken(t, other, "report")

		q.Close()
		requirelock.Ended(t, lock, redlock.ErrReleased)
		require.ErrorIs(t, other.Ping(t.Context()), redlock.ErrNoQuorum)
	})
}

// acquire returns a lock once its request has reached all nodes.
func acquire(t *testing.T, m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	t.Helper()
	lock, err := m.TryLock(t.Context(), resource, opts...)
	require.NoError(t, err)
	synctest.Wait()
	return lock
}

// wantNodes requires the space-separated states of the resource "report" on the nodes.
func wantNodes(t *testing.T, q *redlocktest.Quorum, want string) {
	t.Helper()
	state, _ := q.Manager.Inspect(t.Context(), "report") // without a quorum, it still lists the nodes
	var got []string
	for _, node := range state.Nodes {
		switch {
		case node.Err != nil:
			got = append(got, "unavailable")
		case node.Remaining > 0:
			got = append(got, "locked")
		default:
			got = append(got, "free")
		}
	}
	require.Equal(t, "nodes", strings.Join(got, " "), want)
}

// Fencing tokens and long TTLs keep their values, although they need more than 32 bits.
func TestQuorum_LargeNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const month = 30 * 24 * time.Hour
		m := redlocktest.New(t, 1).Manager
		requireTTL := func(want time.Duration) {
			t.Helper()
			state, err := m.Inspect(t.Context(), "a")
			require.NoError(t, err)
			require.Equal(t, "the TTL", state.Remaining, want)
		}
		lock, err := m.TryLock(t.Context(), "a", redlock.WithFence(), redlock.WithTTL(month))
		require.NoError(t, err)
		require.Equal(t, "Fence", lock.Fence(), uint64(time.Now().UnixMicro()))
		requireTTL(month)
		require.NoError(t, lock.Extend(t.Context(), 2*month))
		requireTTL(2 * month)
		_, err = m.TryLock(t.Context(), "a", redlock.WithTTL(3*month))
		require.ErrorIs(t, err, redlock.ErrTaken)
		requireTTL(2 * month)
	})
}

// No call waits for a grace period, on new nodes or on restarted ones.
func TestQuorum_NoGracePeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		q := redlocktest.New(t, 1)
		acquire(t, q.Manager, "before")
		q.StopNode(0)
		q.StartNode(0)
		faketime.Advance(time.Second) // the manager reconnects
		acquire(t, q.Manager, "after")
		require.Equal(t, "duration of both calls and the restart", time.Since(start), time.Second)
	})
}

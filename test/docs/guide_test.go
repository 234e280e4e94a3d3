package docs_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A call fails within the times of "While Redis is down" in docs/guide.md, whether the server has crashed or hangs.
func TestGuide_RedisDown(t *testing.T) {
	t.Parallel()
	wait := func(d time.Duration) []redlock.LockOption { return []redlock.LockOption{redlock.WithWait(d)} }
	for fault, inject := range map[string]func(*redlocktest.Quorum, int){
		"crash": (*redlocktest.Quorum).StopNode, "hang": (*redlocktest.Quorum).PauseNode,
	} {
		for name, c := range map[string]struct {
			opts                  []redlock.LockOption
			deadline, least, most time.Duration
			want                  error
		}{
			"defaults":  {nil, time.Hour, 0, 4 * time.Second, redlock.ErrNoQuorum},
			"wait":      {wait(time.Second), time.Hour, time.Second, time.Second, redlock.ErrNoQuorum},
			"long wait": {wait(10 * time.Second), time.Hour, 10 * time.Second, 10 * time.Second, redlock.ErrNoQuorum},
			"no wait":   {wait(0), time.Hour, 0, 4 * time.Second, redlock.ErrNoQuorum},
			"deadline":  {nil, 100 * time.Millisecond, 0, 100 * time.Millisecond, context.DeadlineExceeded},
		} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					q := redlocktest.New(t, 1)
					m, err := redlock.New(redlock.Config{Nodes: q.Nodes()})
					require.NoError(t, err)
					defer m.Close(t.Context())
					require.NoError(t, m.Ping(t.Context()))
					inject(q, 0)
					for range 3 { // the later calls find the outage known
						ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
						start := time.Now()
						_, err := m.Lock(ctx, "job", c.opts...)
						cancel()
						require.ErrorIs(t, err, c.want)
						require.Between(t, "the time of Lock", time.Since(start), c.least, c.most)
					}
				})
			})
		}
	}
}

// A task has taskSteps steps of stepTime each.
const (
	taskSteps = 6
	stepTime  = 3 * time.Second
)

// runTask extends a lock after each step, as "Manage a lock yourself" in docs/guide.md advises, and returns the number
// of steps that it has done. If Extend fails, it asks goOn. The only server has a fault after the given time.
func runTask(t *testing.T, after time.Duration, fault func(*fakeredis.Node), goOn func(*redlock.Lock) bool) (done int) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		server := network.Start(t, "10.0.0.1:6379")
		m := openManager(t, redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: network.DialContext}}})
		lock, err := m.TryLock(t.Context(), "task", redlock.WithTTL(3*stepTime))
		require.NoError(t, err)
		defer lock.Unlock(t.Context())
		var faults sync.WaitGroup
		defer faults.Wait()
		faults.Go(func() {
			faketime.Sleep(after)
			fault(server)
		})
		for done < taskSteps {
			faketime.Sleep(stepTime)
			done++
			if err := lock.Extend(t.Context(), 0); err != nil && !goOn(lock) {
				return
			}
		}
	})
	return done
}

// A task that goes on while its lock is valid survives a restart of 3 seconds, at any moment of a step. One that
// returns on an error of Extend does not.
func TestGuide_ExtendInRestart(t *testing.T) {
	t.Parallel()
	restart := func(server *fakeredis.Node) {
		server.Kill()
		faketime.Sleep(3 * time.Second)
		server.Start()
	}
	for after := stepTime + time.Millisecond; after < 2*stepTime; after += 250 * time.Millisecond {
		steps := runTask(t, after, restart, (*redlock.Lock).Valid)
		require.Equal(t, fmt.Sprint("the steps with a restart after ", after), steps, taskSteps)
	}
	never := func(*redlock.Lock) bool { return false }
	require.Equal(t, "the steps until the error", runTask(t, 2*stepTime-time.Millisecond, restart, never), 2)
}

// Such a task stops after the step in which its lock was lost.
func TestGuide_ExtendAfterLoss(t *testing.T) {
	t.Parallel()
	steps := runTask(t, stepTime+time.Second, (*fakeredis.Node).FlushAll, (*redlock.Lock).Valid)
	require.Equal(t, "the steps", steps, 2)
}

// As "Hand off a lock" in docs/guide.md says, a lock whose token was not sent is released with Resume and Unlock,
// but only under a context that is not canceled.
func TestGuide_TokenNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := redlocktest.New(t, 3).Manager
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		lock, err := m.TryLock(ctx, "import", redlock.WithTTL(time.Minute))
		require.NoError(t, err)
		require.NoError(t, lock.Detach())
		cancel() // before the token was sent

		require.ErrorIs(t, lock.Unlock(ctx), redlock.ErrReleased)
		_, err = m.Resume(ctx, "import", lock.Token())
		require.ErrorIs(t, err, context.Canceled)
		requirelock.Locked(t, m, "import", true)

		ctx = context.WithoutCancel(ctx)
		resumed, err := m.Resume(ctx, "import", lock.Token())
		require.NoError(t, err)
		require.NoError(t, resumed.Unlock(ctx))
		requirelock.Locked(t, m, "import", false)
	})
}

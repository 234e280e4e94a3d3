package docs_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// messageWait is the wait of "Messages" in docs/jobs.md.
const messageWait = 15 * time.Second

// A message takes some time to handle. Its fields stand for the database and the broker.
type message struct {
	id           string
	work         time.Duration
	sent         time.Time
	completions  atomic.Int64
	acknowledged atomic.Bool
}

// deliver handles msg as "Messages" in docs/jobs.md advises, but with the given options.
func (msg *message) deliver(ctx context.Context, m *redlock.Manager, opts ...redlock.LockOption) {
	recorded := false
	_ = m.Do(ctx, msg.id, func(context.Context, *redlock.Lock) error {
		if msg.completions.Load() == 0 {
			faketime.Sleep(msg.work)
			msg.completions.Add(1)
		}
		recorded = true
		return nil
	}, opts...)
	if recorded {
		msg.acknowledged.Store(true)
	}
}

// newConsumer returns the manager of another process.
func newConsumer(t *testing.T, q *redlocktest.Quorum) *redlock.Manager {
	return openManager(t, redlock.Config{Nodes: q.Nodes()})
}

// With the advised wait, the redeliveries of a slow message do not hold up the other messages. Without a limit, they
// block all consumers.
func TestMessages_SlowHandler(t *testing.T) {
	t.Parallel()
	advice := strings.Join(strings.Fields(section(t, "docs/jobs.md", "Messages").Text), " ")
	require.Equal(t, "the advice is as tested", strings.Contains(advice, "such as 15 seconds"), true)
	require.Between(t, "the delay with the wait", delayBehindSlowMessage(t, redlock.WithWait(messageWait)), 0, time.Second)
	require.Between(t, "the delay without a limit", delayBehindSlowMessage(t), 10*time.Minute, 15*time.Minute)
}

// delayBehindSlowMessage returns how long a message waits at most for one of four consumers, while another takes
// 15 minutes and is delivered again every 30 seconds.
func delayBehindSlowMessage(t *testing.T, opts ...redlock.LockOption) (longest time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 1)
		slow := &message{id: "slow", work: 15 * time.Minute}
		deliveries := make(chan *message, 100)
		var mu sync.Mutex // guards longest
		var consumers sync.WaitGroup
		for range 4 {
			m := newConsumer(t, q)
			consumers.Go(func() {
				for msg := range deliveries {
					if msg != slow {
						mu.Lock()
						longest = max(longest, time.Since(msg.sent))
						mu.Unlock()
					}
					msg.deliver(t.Context(), m, opts...)
				}
			})
		}
		for i := 0; !slow.acknowledged.Load(); i++ {
			deliveries <- slow
			deliveries <- &message{id: fmt.Sprint("fast:", i), work: time.Second, sent: time.Now()}
			faketime.Sleep(30 * time.Second)
		}
		deliveries <- slow // its acknowledgment was lost
		close(deliveries)
		consumers.Wait()
		require.Equal(t, "completions of the slow message", slow.completions.Load(), 1)
	})
	return longest
}

// With the advised wait, the next delivery handles the message of a consumer that has crashed. A short wait uses up
// its deliveries.
func TestMessages_ConsumerCrashes(t *testing.T) {
	t.Parallel()
	for wait, wantHandled := range map[time.Duration]bool{messageWait: true, time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			q := redlocktest.New(t, 1)
			msg := &message{id: "order", work: time.Second}
			crashed, err := newConsumer(t, q).TryLock(t.Context(), msg.id, redlock.WithAutoRenew())
			require.NoError(t, err)
			require.NoError(t, crashed.Detach()) // that leaves the keys, as a crash does

			m := newConsumer(t, q)
			for range 3 { // the broker delivers it again at once, and then gives up
				msg.deliver(t.Context(), m, redlock.WithWait(wait))
				require.Equal(t, fmt.Sprint("acknowledged with a wait of ", wait), msg.acknowledged.Load(), wantHandled)
			}
			require.Equal(t, "completed once", msg.completions.Load() == 1, wantHandled)
		})
	}
}

// With the snippet's wait, the redeliveries of a message that hangs leave a worker free for the others.
func TestMessages_HungJob(t *testing.T) {
	t.Parallel()
	snippet := section(t, "docs/jobs.md", "Messages").Text
	require.Equal(t, "the snippet is as tested", strings.Contains(snippet, "WithWait(100 * time.Millisecond)"), true)
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 1)
		hung, err := newConsumer(t, q).TryLock(t.Context(), "webhook:1", redlock.WithAutoRenew())
		require.NoError(t, err)
		job := recipes.Job{Manager: newConsumer(t, q), Name: hung.Resource(), AtLeastOnce: true, Retention: time.Hour}
		start := time.Now()
		_, err = job.RunKey(t.Context(), "1", func(context.Context, *redlock.Lock) error { return nil },
			redlock.WithWait(100*time.Millisecond))
		require.ErrorIs(t, err, recipes.ErrBlocked)
		require.Between(t, "the time of a redelivery", time.Since(start), 0, 110*time.Millisecond)
	})
}

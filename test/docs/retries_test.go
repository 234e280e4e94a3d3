package docs_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

const (
	key      = "report"
	requests = 30
	ms       = time.Millisecond
	rtt      = ms
)

// A lockFunc acquires key, and returns the function that releases it.
type lockFunc func(context.Context) (unlock func(context.Context) error, err error)

// A peer is a call of another library.
type peer func(*redis.Client) lockFunc

func viaRedsync(opts ...redsync.Option) peer {
	return func(client *redis.Client) lockFunc {
		return func(ctx context.Context) (func(context.Context) error, error) {
			mutex := redsync.New(goredis.NewPool(client)).NewMutex(key, opts...)
			unlock := func(ctx context.Context) error {
				_, err := mutex.UnlockContext(ctx)
				return err
			}
			return unlock, mutex.LockContext(ctx)
		}
	}
}

// viaRedislock creates a strategy for each call, because a strategy counts its retries.
func viaRedislock(ttl time.Duration, strategy func() redislock.RetryStrategy) peer {
	return func(client *redis.Client) lockFunc {
		return func(ctx context.Context) (func(context.Context) error, error) {
			lock, err := redislock.Obtain(ctx, client, key, ttl, &redislock.Options{RetryStrategy: strategy()})
			return lock.Release, err
		}
	}
}

// A mapping is a row of the table of retries in docs/migrating.md, with values for its variables.
type mapping struct {
	name  string
	peer  peer
	wait  time.Duration // 0 for TryLock
	delay time.Duration // the peer's longest; 0 if there is no rollout, or no retry
	hold  time.Duration // long enough that the peer fails some of the concurrent requests
}

// shortDelay is the delay below which a call needs other options during a rollout.
const shortDelay = 200 * ms

// options returns those of the migrated call.
func (c mapping) options() []redlock.LockOption {
	switch {
	case c.delay == 0 || c.delay >= shortDelay:
		return []redlock.LockOption{redlock.WithWait(c.wait)}
	case c.delay < 100*ms:
		return []redlock.LockOption{redlock.WithWait(c.wait), redlock.WithBackoff(always(c.delay))}
	}
	return []redlock.LockOption{redlock.WithWait(c.wait + 100*ms)}
}

func (c mapping) via(m *redlock.Manager) lockFunc {
	return func(ctx context.Context) (func(context.Context) error, error) {
		if c.wait == 0 {
			lock, err := m.TryLock(ctx, key)
			return lock.Unlock, err
		}
		lock, err := m.Lock(ctx, key, c.options()...)
		return lock.Unlock, err
	}
}

// duringAndAfterRollout repeats each mapping with a short delay as it is after the rollout.
func duringAndAfterRollout(mappings []mapping) []mapping {
	for _, c := range mappings {
		if c.delay > 0 && c.delay < shortDelay {
			c.name += " after the rollout"
			c.delay = 0
			mappings = append(mappings, c)
		}
	}
	return mappings
}

func always(delay time.Duration) func(int) time.Duration {
	return func(int) time.Duration { return delay }
}

// sum returns f(1) + ... + f(n).
func sum(f func(int) time.Duration, n int) (total time.Duration) {
	for i := range n {
		total += f(i + 1)
	}
	return total
}

func redsyncMappings() []mapping {
	tries := func(n int, hold time.Duration) mapping {
		return mapping{
			name:  fmt.Sprintf("WithTries(%d)", n),
			peer:  viaRedsync(redsync.WithTries(n)),
			wait:  time.Duration(n) * 250 * time.Millisecond,
			delay: 250 * ms,
			hold:  hold,
		}
	}
	fixed := func(n int, delay, hold time.Duration) mapping {
		return mapping{
			name:  fmt.Sprintf("WithRetryDelay(%v)", delay),
			peer:  viaRedsync(redsync.WithTries(n), redsync.WithRetryDelay(delay)),
			wait:  time.Duration(n) * (delay + 2*rtt),
			delay: delay,
			hold:  hold,
		}
	}
	const n = 6
	f := func(attempt int) time.Duration { return time.Duration(attempt) * 40 * ms }
	return []mapping{
		{"defaults", viaRedsync(), 8 * time.Second, 250 * ms, 300 * ms},
		{"WithTries(1)", viaRedsync(redsync.WithTries(1)), 0, 0, 70 * ms},
		tries(4, 70*ms),
		fixed(8, 500*ms, 480*ms),
		fixed(8, 100*ms, 90*ms),
		fixed(16, ms, 10*ms), // the attempts take longer than the delays
		{
			name:  "WithRetryDelayFunc",
			peer:  viaRedsync(redsync.WithTries(n), redsync.WithRetryDelayFunc(f)),
			wait:  sum(f, n) + time.Duration(n)*2*rtt,
			delay: f(n - 1),
			hold:  35 * ms,
		},
	}
}

// viaAioredlock stands in for the Python library, which also makes n attempts with uniformly random delays.
func viaAioredlock(n int, lo, hi time.Duration) peer {
	return viaRedsync(redsync.WithTries(n), redsync.WithRetryDelayFunc(func(int) time.Duration {
		return lo + rand.N(hi-lo)
	}))
}

func aioredlockMappings() []mapping {
	const n, lo, hi = 10, 20 * ms, 60 * ms
	count := func(n int, hold time.Duration) mapping {
		wait := time.Duration(n) * 300 * time.Millisecond
		return mapping{fmt.Sprint("retry_count=", n), viaAioredlock(n, 100*ms, 300*ms), wait, 300 * ms, hold}
	}
	return []mapping{
		{"aioredlock's defaults", viaAioredlock(3, 100*ms, 300*ms), 900 * time.Millisecond, 300 * ms, 70 * ms},
		count(30, 350*ms),
		{"retry_delay_max", viaAioredlock(n, lo, hi), time.Duration(n) * (hi + rtt), hi, 25 * ms},
	}
}

// aioredlockPyGrowth is what aioredlock-py adds to its random delay after an attempt, counting from 1.
func aioredlockPyGrowth(attempt int, lo, hi time.Duration) time.Duration {
	return time.Duration(max(attempt-3, 0)) * (lo + hi) / 2
}

// viaAioredlockPy stands in for the Python library, which also sleeps after its last attempt.
func viaAioredlockPy(n int, lo, hi time.Duration) peer {
	return func(client *redis.Client) lockFunc {
		unlock := func(ctx context.Context) error { return client.Del(ctx, key).Err() }
		return func(ctx context.Context) (func(context.Context) error, error) {
			for i := range n {
				if acquired, err := client.SetNX(ctx, key, "an ID", time.Minute).Result(); acquired || err != nil {
					return unlock, err
				}
				time.Sleep(aioredlockPyGrowth(i+1, lo, hi) + lo + rand.N(hi-lo))
			}
			return nil, errors.New("the block gets None")
		}
	}
}

func aioredlockPyMappings() []mapping {
	row := func(n int, lo, hi, hold time.Duration) mapping {
		return mapping{
			name:  fmt.Sprint("retry_times=", n),
			peer:  viaAioredlockPy(n, lo, hi),
			wait:  time.Duration(n)*(hi+rtt) + time.Duration((n-2)*(n-3))*(lo+hi)/4,
			delay: aioredlockPyGrowth(n, lo, hi) + hi,
			hold:  hold,
		}
	}
	defaults := row(10, 20*ms, 100*ms, 150*ms)
	defaults.wait = 2700 * time.Millisecond
	return []mapping{defaults, row(30, 20*ms, 100*ms, 1500*ms), row(6, 5*ms, 15*ms, 10*ms)}
}

func allMappings() []mapping {
	return slices.Concat(redsyncMappings(), aioredlockMappings(), aioredlockPyMappings(), redislockMappings())
}

func redislockMappings() []mapping {
	const ttl, lo, hi = time.Second, 16 * ms, 128 * ms
	type strategy struct {
		create  func() redislock.RetryStrategy
		ttl     time.Duration
		wait    time.Duration
		delays  func(int) time.Duration
		longest time.Duration
	}
	linear := func(delay, ttl time.Duration) strategy {
		create := func() redislock.RetryStrategy { return redislock.LinearBackoff(delay) }
		return strategy{create, ttl, ttl + delay, always(delay), delay}
	}
	exponential := strategy{
		create:  func() redislock.RetryStrategy { return redislock.ExponentialBackoff(lo, hi) },
		ttl:     ttl,
		wait:    ttl + hi,
		delays:  func(i int) time.Duration { return min(max(2*time.Millisecond<<min(i, 25), lo), hi) },
		longest: hi,
	}
	limited := func(s strategy, n int) strategy {
		create := func() redislock.RetryStrategy { return redislock.LimitRetry(s.create(), n) }
		f := s.delays
		return strategy{create, s.ttl, min(s.wait, sum(f, n+1)+time.Duration(n+1)*rtt), f, f(n)}
	}
	row := func(name string, s strategy, hold time.Duration) mapping {
		return mapping{name, viaRedislock(s.ttl, s.create), s.wait, s.longest, hold}
	}
	return []mapping{
		row("NoRetry", strategy{create: redislock.NoRetry, ttl: ttl}, 70*ms),
		row("LinearBackoff", linear(100*ms, ttl), 90*ms),
		row("ExponentialBackoff", exponential, 90*ms),
		row("LimitRetry(1s)", limited(linear(time.Second, time.Minute), 10), 900*ms),
		row("LimitRetry(100ms)", limited(linear(100*ms, time.Minute), 5), 90*ms),
		row("LimitRetry(1ms)", limited(linear(ms, ttl), 15), 10*ms),
		row("LimitRetry(beyond the TTL)", limited(linear(300*ms, ttl), 100), 90*ms),
		row("LimitRetry(exponential)", limited(exponential, 7), 30*ms),
	}
}

// A bench is a server in fake time, one round trip of rtt away.
type bench struct {
	t      *testing.T
	node   *fakeredis.Node
	client *redis.Client
}

func newBench(t *testing.T) *bench {
	t.Helper()
	const address = "127.0.0.1:1" // go-redis would look up a name, outside the bubble
	network := fakeredis.NewNet()
	b := &bench{t: t, node: network.Start(t, address)}
	b.node.SetDelay(rtt/2, rtt/2)
	b.client = redis.NewClient(&redis.Options{Addr: address, Dialer: network.DialContext, PoolSize: requests})
	t.Cleanup(func() {
		_ = b.client.Close()
		time.Sleep(time.Minute) // lets the client's goroutines end
	})
	return b
}

func (b *bench) manager() *redlock.Manager {
	b.t.Helper()
	return b.managerWithPrefix("")
}

func (b *bench) managerWithPrefix(prefix string) *redlock.Manager {
	b.t.Helper()
	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(b.client)}, KeyPrefix: prefix})
	require.NoError(b.t, err)
	b.t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

// failures runs concurrent requests, each with a call from next, and counts those that do not acquire.
func (b *bench) failures(hold time.Duration, next func() lockFunc) int {
	var failed, holders atomic.Int32
	var wg sync.WaitGroup
	for range requests {
		lock := next()
		wg.Go(func() {
			unlock, err := lock(b.t.Context())
			if err != nil {
				failed.Add(1)
				return
			}
			if holders.Add(1) > 1 {
				b.t.Error("two requests hold the lock")
			}
			time.Sleep(hold)
			holders.Add(-1)
			if err := unlock(b.t.Context()); err != nil {
				b.t.Error(err)
			}
		})
	}
	wg.Wait()
	return int(failed.Load())
}

// patience returns how long a call waits for a lock that stays held.
func (b *bench) patience(lock lockFunc) (time.Duration, error) {
	b.node.Set(key, "another holder", time.Hour)
	_, _ = lock(b.t.Context()) // connects, and loads the scripts
	start := time.Now()
	_, err := lock(b.t.Context())
	return time.Since(start), err
}

func forEachMapping(t *testing.T, mappings []mapping, test func(*testing.T, mapping)) {
	t.Helper()
	for _, c := range mappings {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, c) })
		})
	}
}

// Of concurrent requests for one key, no more fail after the migration than before it, whether they
// share a manager or not.
func TestRetries_Contention(t *testing.T) {
	t.Parallel()
	forEachMapping(t, duringAndAfterRollout(allMappings()), func(t *testing.T, c mapping) {
		b := newBench(t)
		m := b.manager()
		peer := func() lockFunc { return c.peer(b.client) }
		compare := func(name string, before, after int) {
			require.Between(t, "the peer's failures", before, 1, requests-1)
			require.Between(t, "failures with "+name, after, 0, before)
		}
		// A long-lived manager has connected and loaded the scripts, so it is compared with a peer that has too.
		cold, warm := b.failures(c.hold, peer), b.failures(c.hold, peer)
		b.failures(c.hold, func() lockFunc { return c.via(m) })
		compare("one manager", warm, b.failures(c.hold, func() lockFunc { return c.via(m) }))
		compare("a new manager each", cold, b.failures(c.hold, func() lockFunc { return c.via(b.manager()) }))
	})
}

// A migrated call waits for a holder at least as long as the peer does, and then returns ErrTaken.
func TestRetries_Patience(t *testing.T) {
	t.Parallel()
	forEachMapping(t, duringAndAfterRollout(allMappings()), func(t *testing.T, c mapping) {
		b := newBench(t)
		before, _ := b.patience(c.peer(b.client))
		after, err := b.patience(c.via(b.manager()))
		// redsync spends a round trip on a release after its last attempt. Its random delays can be a
		// fifth of the longest.
		if after < before-rtt || after > 7*before || !errors.Is(err, redlock.ErrTaken) {
			t.Errorf("got %v after %v; the peer waits %v", err, after, before)
		}
	})
}

// During a rollout, the holder publishes no release. A migrated call still acquires a lock that is
// released just in time for the peer's last attempt.
func TestRetries_Rollout(t *testing.T) {
	t.Parallel()
	forEachMapping(t, allMappings(), func(t *testing.T, c mapping) {
		b := newBench(t)
		var lastCommand atomic.Pointer[time.Time]
		b.node.OnCommand(func(fakeredis.Command) fakeredis.Action {
			lastCommand.Store(new(time.Now()))
			return fakeredis.Action{}
		})
		waited, _ := b.patience(c.peer(b.client))
		lastAttempt := waited - time.Since(*lastCommand.Load()) - rtt // redsync follows it with a release

		time.AfterFunc(lastAttempt-rtt, func() { b.node.Do("DEL", key) })
		_, err := c.via(b.manager())(t.Context())
		require.NoError(t, err)
	})
}

// A migrated call outlasts an outage that redsync's retries outlast.
func TestRetries_Outage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		defaults := redsyncMappings()[0]
		for _, lock := range []lockFunc{defaults.peer(b.client), defaults.via(b.manager())} {
			b.node.FailWith("*", "ERR broken")
			time.AfterFunc(2*time.Second, func() { b.node.FailWith("*", "") })
			unlock, err := lock(t.Context())
			require.NoError(t, err)
			require.NoError(t, unlock(t.Context()))
		}
	})
}

// The table of retries has no mapping that this file does not test.
func TestRetries_Page(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("retries_test.go")
	require.NoError(t, err)
	for _, row := range pages.Rows(t, root, "Library", "Retries", "`wait`") {
		for _, span := range pages.Spans(row[2]) {
			if !strings.Contains(string(source), span) {
				t.Errorf("%s is not tested", span)
			}
		}
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A remoteCache fails if its context is done, as a cache on a server does.
type remoteCache struct{ entries memoryCache }

func (c *remoteCache) Get(ctx context.Context, key string) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	return c.entries.Get(ctx, key)
}

func (c *remoteCache) Set(ctx context.Context, key, value string) {
	if ctx.Err() == nil {
		c.entries.Set(ctx, key, value)
	}
}

// A coldCache is one instance's view of a cache, whose first Get fails.
type coldCache struct {
	cache
	warm atomic.Bool
}

func (c *coldCache) Get(ctx context.Context, key string) (string, error) {
	if !c.warm.Swap(true) {
		return "", context.DeadlineExceeded
	}
	return c.cache.Get(ctx, key)
}

// A fleet is several instances that share a cache.
type fleet struct {
	t         *testing.T
	quorum    *redlocktest.Quorum
	instances []*service
	loadTime  time.Duration
	loads     atomic.Int64
	requests  sync.WaitGroup
}

// withFleet runs a test with four instances in fake time, on one node and on three.
func withFleet(t *testing.T, loadTime time.Duration, test func(*testing.T, *fleet)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fleet{t: t, quorum: redlocktest.New(t, nodes), loadTime: loadTime}
				shared := new(remoteCache)
				for range 4 {
					s := newInstance(t, f.quorum, newMemoryLedger())
					s.cache = shared
					f.instances = append(f.instances, s)
				}
				test(t, f)
			})
		})
	}
}

// replaceInstances makes the fleet n new instances, whose managers have the given TTL and no key prefix.
func (f *fleet) replaceInstances(n int, ttl time.Duration) {
	f.t.Helper()
	old := f.instances[0]
	f.instances = nil
	for range n {
		m, err := redlock.New(redlock.Config{Nodes: f.quorum.Nodes(), TTL: ttl})
		if err != nil {
			f.t.Fatal(err)
		}
		f.t.Cleanup(func() { m.Close(context.Background()) })
		f.instances = append(f.instances, &service{locks: m, cache: old.cache, logger: old.logger})
	}
}

func (f *fleet) load(ctx context.Context) (string, error) {
	f.loads.Add(1)
	return "value", sleep(f.loadTime)(ctx)
}

// start starts n requests for one key, beginning with the first instance. Each must get the value within limit.
func (f *fleet) start(ctx context.Context, n int, limit time.Duration) {
	for i := range n {
		f.requests.Go(func() {
			start := time.Now()
			value, err := f.instances[i%len(f.instances)].cached(ctx, "key", f.load)
			if took := time.Since(start); value != "value" || err != nil || took > limit {
				f.t.Errorf("cached = %q, %v after %v, want the value within %v", value, err, took, limit)
			}
		})
	}
	synctest.Wait()
}

// wantLoads waits for the requests, and checks how many loads they have caused.
func (f *fleet) wantLoads(want int) {
	f.t.Helper()
	f.requests.Wait()
	if got := f.loads.Load(); got != int64(want) {
		f.t.Errorf("%d loads, want %d", got, want)
	}
}

// faults are the ways in which a server can fail.
var faults = map[string]func(*redlocktest.Quorum, int){
	"stopped": (*redlocktest.Quorum).StopNode, "paused": (*redlocktest.Quorum).PauseNode,
}

// withOutages runs a test with a function that stops all nodes, and with one that pauses them.
func withOutages(t *testing.T, loadTime time.Duration, test func(t *testing.T, f *fleet, failNodes func())) {
	for name, fail := range faults {
		t.Run(name, func(t *testing.T) {
			withFleet(t, loadTime, func(t *testing.T, f *fleet) {
				test(t, f, func() {
					for i := range f.quorum.Nodes() {
						fail(f.quorum, i)
					}
				})
			})
		})
	}
}

// slack is how much the lock may add to the time of a request.
const slack = 500 * time.Millisecond

// Many requests on several instances cause one load, even a slow one.
func TestCached_OneLoad(t *testing.T) {
	withFleet(t, maxLoad-time.Millisecond, func(t *testing.T, f *fleet) {
		f.start(t.Context(), 500, f.loadTime+slack)
		f.wantLoads(1)
	})
}

// A request neither waits for the load of another key, nor gets its value.
func TestCached_OtherKey(t *testing.T) {
	withFleet(t, time.Second, func(t *testing.T, f *fleet) {
		loadOther := func(ctx context.Context) (string, error) { return "other", sleep(f.loadTime)(ctx) }
		f.requests.Go(func() { f.instances[0].cached(t.Context(), "other", loadOther) })
		synctest.Wait()
		f.start(t.Context(), 1, f.loadTime)
		f.wantLoads(1)
	})
}

// A request gets the lock if Redis replies within 100 ms. Otherwise it logs why it has none.
func TestCached_SlowRedis(t *testing.T) {
	for delay, wantLocks := range map[time.Duration]int{90 * time.Millisecond: 1, 110 * time.Millisecond: 0} {
		synctest.Test(t, func(t *testing.T) {
			q := redlocktest.New(t, 1)
			s := newInstance(t, q, newMemoryLedger())
			var log strings.Builder
			s.logger = slog.New(slog.NewTextHandler(&log, nil))
			q.PauseNode(0)
			time.AfterFunc(delay, func() { q.ResumeNode(0) })
			locks := -1
			s.cached(t.Context(), "key", func(context.Context) (string, error) {
				locks = len(s.locks.Held())
				return "value", nil
			})
			logged := strings.Contains(log.String(), "level=INFO") && strings.Contains(log.String(), "deadline exceeded")
			if locks != wantLocks || logged != (locks == 0) {
				t.Errorf("after %v: %d locks and log %q; want %d, and the reason if none", delay, locks, &log, wantLocks)
			}
		})
	}
}

// The load continues if the request that has started it is canceled.
func TestCached_Canceled(t *testing.T) {
	withFleet(t, time.Second, func(t *testing.T, f *fleet) {
		ctx, cancel := context.WithCancel(t.Context())
		f.start(ctx, 1, f.loadTime)
		f.start(t.Context(), 500, f.loadTime+slack)
		cancel()
		f.wantLoads(1)
	})
}

// If only the first Get of each instance fails, the lock still saves the other loads.
func TestCached_FirstGetFails(t *testing.T) {
	withFleet(t, 20*time.Millisecond, func(t *testing.T, f *fleet) {
		f.replaceInstances(16, 0)
		for _, s := range f.instances {
			s.cache = &coldCache{cache: s.cache}
		}
		f.start(t.Context(), len(f.instances), f.loadTime+slack)
		f.wantLoads(1)
	})
}

// A request that is canceled before its first Get is not taken for a failure of the cache.
func TestCached_CanceledEarly(t *testing.T) {
	withFleet(t, time.Second, func(t *testing.T, f *fleet) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		f.start(ctx, len(f.instances), f.loadTime+slack)
		f.wantLoads(1)
	})
}

// Without Redis, each instance loads the entry once, and soon. A hit does not wait at all.
func TestCached_RedisDown(t *testing.T) {
	for _, downFor := range []time.Duration{0, 10 * time.Second} {
		t.Run(fmt.Sprint("for ", downFor), func(t *testing.T) {
			withOutages(t, time.Second, func(t *testing.T, f *fleet, failNodes func()) {
				failNodes()
				sleep(downFor)(t.Context())
				f.start(t.Context(), 500, f.loadTime+slack)
				f.wantLoads(len(f.instances))

				f.start(t.Context(), 1, 0)
				f.wantLoads(len(f.instances))
			})
		})
	}
}

// If Redis fails during a load, the release hardly delays the holder. The waiters find its entry when their wait ends.
func TestCached_RedisFails(t *testing.T) {
	withOutages(t, time.Second, func(t *testing.T, f *fleet, failNodes func()) {
		f.start(t.Context(), 1, f.loadTime+slack)
		f.start(t.Context(), 500, maxLoad+time.Second+slack)
		failNodes()
		f.wantLoads(1)
	})
}

// A lost lock does not cancel the load.
func TestCached_LockLost(t *testing.T) {
	withFleet(t, maxLoad-time.Millisecond, func(t *testing.T, f *fleet) {
		start := time.Now()
		f.start(t.Context(), 1, f.loadTime)
		lock := f.instances[0].locks.Held()[0]
		f.quorum.Advance(time.Minute)
		<-lock.Done()
		if took := time.Since(start); took >= f.loadTime {
			t.Errorf("the lock ended after %v, want a loss during the load", took)
		}
		f.wantLoads(1)
	})
}

// If the loader crashes, one waiting instance takes over, whatever the manager's TTL is.
func TestCached_LoaderCrashes(t *testing.T) {
	for name, tc := range map[string]struct{ ttl, loaderWaits time.Duration }{
		"default TTL":               {ttl: 10 * time.Second},
		"long TTL":                  {ttl: 90 * time.Second},
		"default TTL, after a wait": {ttl: 10 * time.Second, loaderWaits: time.Second},
		"long TTL, after a wait":    {ttl: 90 * time.Second, loaderWaits: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 500*time.Millisecond, func(t *testing.T, f *fleet) {
				const waiters = 12
				f.replaceInstances(waiters+1, tc.ttl)
				loader := f.instances[waiters]
				if tc.loaderWaits > 0 { // so that its lock comes from Lock, and not from TryLock
					_, err := f.quorum.Manager.TryLock(t.Context(), "cache:key", redlock.WithTTL(tc.loaderWaits))
					if err != nil {
						t.Fatal(err)
					}
				}
				loader.cached(t.Context(), "key", func(ctx context.Context) (string, error) {
					f.start(t.Context(), waiters, 3*time.Second+f.loadTime+slack)
					sleep(400 * time.Millisecond)(ctx)
					if err := loader.locks.Held()[0].Detach(); err != nil { // that leaves the keys, as a crash does
						t.Error(err)
					}
					f.requests.Wait()
					return "", errors.New("crashed")
				})
				f.wantLoads(1)
			})
		})
	}
}

// An instance that has waited for the lock keeps it through a load that is longer than its TTL.
func TestCached_SlowLoadAfterWait(t *testing.T) {
	withFleet(t, loadLockTTL+time.Second, func(t *testing.T, f *fleet) {
		f.instances[3].cached(t.Context(), "key", func(context.Context) (string, error) {
			f.start(t.Context(), 3, f.loadTime+slack)
			return "", errors.New("failed")
		})
		f.wantLoads(1)
	})
}

// A load that hangs is canceled, and stores nothing. The next instance gets the whole time for its own load.
func TestCached_LoadHangs(t *testing.T) {
	withFleet(t, maxLoad-time.Millisecond, func(t *testing.T, f *fleet) {
		hang := func(ctx context.Context) (string, error) { return "incomplete", sleep(time.Hour)(ctx) }
		f.requests.Go(func() {
			if _, err := f.instances[1].cached(t.Context(), "key", hang); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("cached = %v, want DeadlineExceeded", err)
			}
		})
		synctest.Wait()
		f.start(t.Context(), 1, maxLoad+f.loadTime+slack)
		f.wantLoads(1)
	})
}

// A panic in a load releases the lock, and reaches the request, where an HTTP server recovers from it.
func TestCached_Panic(t *testing.T) {
	withFleet(t, time.Second, func(t *testing.T, f *fleet) {
		defer func() {
			if recover() == nil {
				t.Error("cached returned, want a panic")
			}
			f.start(t.Context(), 1, f.loadTime+slack)
			f.wantLoads(1)
		}()
		f.instances[1].cached(t.Context(), "key", func(context.Context) (string, error) { panic("load") })
	})
}

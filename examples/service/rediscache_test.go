package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlocktest"
)

// newRedisCache returns a cache on the first node of q. Except for the dialer, its client has the service's options.
func newRedisCache(t *testing.T, q *redlocktest.Quorum, logger *slog.Logger) *redisCache {
	t.Helper()
	options, err := cacheOptions("redis://127.0.0.1") // go-redis would look up a host name, even with a dialer
	if err != nil {
		t.Fatal(err)
	}
	node := q.Nodes()[0]
	options.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return node.Dialer(ctx, network, net.JoinHostPort(node.Host, strconv.Itoa(node.Port)))
	}
	client := redis.NewClient(options)
	t.Cleanup(func() {
		client.Close()
		sleep(2 * time.Second)(context.Background()) // go-redis must stop redialing before the test ends
	})
	return &redisCache{client: client, logger: logger}
}

// useRedisCache gives each instance a redisCache on the first node of q. Start at most five requests per instance:
// if its pool is full, go-redis reuses a timer of an earlier test, which is a fatal error in fake time.
func (f *fleet) useRedisCache(q *redlocktest.Quorum) {
	for _, s := range f.instances {
		s.cache = newRedisCache(f.t, q, s.logger)
	}
}

// The usual forms of go-redis's URLs are accepted.
func TestCacheOptions(t *testing.T) {
	for rawURL, wantAddr := range map[string]string{
		"redis://my_cache":                        "my_cache:6379",
		"redis://:6380":                           "localhost:6380",
		"redis://[::1]:6380/1?pool_size=5":        "[::1]:6380",
		"rediss://user:a%23b,c=@cache.example:80": "cache.example:80",
		"unix:///run/redis.sock?db=1":             "/run/redis.sock",
	} {
		if options, err := cacheOptions(rawURL); err != nil || options.Addr != wantAddr {
			t.Errorf("cacheOptions(%q) = %+v, %v, want the address %s", rawURL, options, err, wantAddr)
		}
	}
}

// Several instances cause one load, and the next one only when the entry has expired.
func TestRedisCache_OneLoad(t *testing.T) {
	withFleet(t, 20*time.Millisecond, func(t *testing.T, f *fleet) {
		f.useRedisCache(f.quorum)
		f.start(t.Context(), 20, f.loadTime+slack)
		f.wantLoads(1)

		f.quorum.Advance(entryTTL - time.Second)
		f.start(t.Context(), 20, 0)
		f.wantLoads(1)

		f.quorum.Advance(2 * time.Second)
		f.start(t.Context(), 20, f.loadTime+slack)
		f.wantLoads(2)
	})
}

// A server that is down or hangs delays a request by at most a second, on an open connection and on a new one.
// The nodes fail with it.
func TestRedisCache_Outage(t *testing.T) {
	withOutages(t, 20*time.Millisecond, func(t *testing.T, f *fleet, failNodes func()) {
		f.useRedisCache(f.quorum)
		f.start(t.Context(), 1, f.loadTime) // only the first instance connects
		f.wantLoads(1)

		failNodes()
		f.start(t.Context(), 20, f.loadTime+time.Second)
		f.requests.Wait()
		if got := f.loads.Load() - 1; got < int64(len(f.instances)) {
			t.Errorf("%d loads in the outage, want at least one on each instance", got)
		}
	})
}

// If only the cache fails, the instances do not wait for each other, because none can pass on its value.
func TestRedisCache_OnlyCacheFails(t *testing.T) {
	for name, fail := range faults {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 20*time.Millisecond, func(t *testing.T, f *fleet) {
				server := redlocktest.New(t, 1)
				f.replaceInstances(16, 0)
				f.useRedisCache(server)
				fail(server, 0)
				f.start(t.Context(), len(f.instances), f.loadTime+time.Second)
				f.wantLoads(len(f.instances))
			})
		})
	}
}

// Only a missing entry is a miss. A failure is logged, unless its request was canceled.
func TestRedisCache_Log(t *testing.T) {
	for name, tc := range map[string]struct {
		hangs, canceled bool
		wantLines       int
	}{
		"missing entry":    {},
		"canceled request": {canceled: true},
		"server hangs":     {hangs: true, wantLines: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				q := redlocktest.New(t, 1)
				c := newRedisCache(t, q, slog.New(slog.NewTextHandler(&log, nil)))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if tc.hangs {
					q.PauseNode(0)
				}
				if tc.canceled {
					cancel()
				}
				wantMiss := !tc.hangs && !tc.canceled
				if value, err := c.Get(ctx, "key"); err == nil || errors.Is(err, errMiss) != wantMiss {
					t.Errorf("Get = %q, %v, want an error, which is a miss: %v", value, err, wantMiss)
				}
				c.Set(ctx, "key", "value")
				if strings.Count(log.String(), "\n") != tc.wantLines {
					t.Errorf("log = %q, want %d lines", &log, tc.wantLines)
				}
			})
		})
	}
}

package matrix

import (
	"cmp"
	"context"
	"crypto/tls"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/bench"
)

// library is a column of the matrix.
type library struct {
	name       string
	peer       bool
	singleNode bool
	open       func(testing.TB, settings) acquireFunc // does not connect
}

var libraries = []library{
	{name: bench.ByURI, open: openURIs},
	{name: bench.ThroughClient, open: openClients},
	{name: bench.Redsync, peer: true, open: openRedsync},
	{name: bench.Redislock, peer: true, singleNode: true, open: openRedislock},
	{name: bench.Rueidislock, peer: true, singleNode: true, open: openRueidislock},
}

// settings are all that a library is configured with.
type settings struct {
	addrs  []string
	ttl    time.Duration // zero for the library's default
	tls    *tls.Config   // nil for plain TCP
	caFile string
}

// acquireFunc acquires a lock without waiting for a holder.
type acquireFunc func(ctx context.Context, resource string) (lease, error)

type lease struct {
	valid   bool // when the acquire returned
	release func(context.Context) error
}

func (s settings) client(tb testing.TB, addr string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: addr, TLSConfig: s.tls})
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

func openURIs(tb testing.TB, s settings) acquireFunc {
	cfg := redlock.Config{TTL: s.ttl}
	for _, addr := range s.addrs {
		uri := "redis://" + addr
		if s.tls != nil {
			uri = "rediss://" + addr + "?ssl_ca_certs=" + url.QueryEscape(s.caFile)
		}
		node, err := redlock.ParseNode(uri)
		if err != nil {
			tb.Fatal(err)
		}
		cfg.Nodes = append(cfg.Nodes, node)
	}
	return openRedlock(tb, cfg)
}

func openClients(tb testing.TB, s settings) acquireFunc {
	cfg := redlock.Config{TTL: s.ttl}
	for _, addr := range s.addrs {
		cfg.Nodes = append(cfg.Nodes, redlock.Client(s.client(tb, addr)))
	}
	return openRedlock(tb, cfg)
}

func openRedlock(tb testing.TB, cfg redlock.Config) acquireFunc {
	m, err := redlock.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := m.Close(ctx); err != nil {
			tb.Error(err)
		}
	})
	return func(ctx context.Context, resource string) (lease, error) {
		lock, err := m.TryLock(ctx, resource)
		if err != nil {
			return lease{}, err
		}
		return lease{valid: lock.Valid(), release: lock.Unlock}, nil
	}
}

func openRedsync(tb testing.TB, s settings) acquireFunc {
	var pools []redsyncredis.Pool
	for _, addr := range s.addrs {
		pools = append(pools, goredis.NewPool(s.client(tb, addr)))
	}
	var opts []redsync.Option
	if s.ttl > 0 {
		opts = append(opts, redsync.WithExpiry(s.ttl))
	}
	locker := redsync.New(pools...)
	return func(ctx context.Context, resource string) (lease, error) {
		mutex := locker.NewMutex(resource, opts...)
		if err := mutex.TryLockContext(ctx); err != nil {
			return lease{}, err
		}
		release := func(ctx context.Context) error {
			_, err := mutex.UnlockContext(ctx)
			return err
		}
		return lease{valid: time.Now().Before(mutex.Until()), release: release}, nil
	}
}

// openRedislock opens bsm/redislock, which has no default TTL and reports no validity.
// A caller can rely on its lock for one TTL from the start of the call.
func openRedislock(tb testing.TB, s settings) acquireFunc {
	locker := redislock.New(s.client(tb, s.addrs[0]))
	ttl := cmp.Or(s.ttl, bench.TTL)
	return func(ctx context.Context, resource string) (lease, error) {
		start := time.Now()
		lock, err := locker.Obtain(ctx, resource, ttl, nil)
		if err != nil {
			return lease{}, err
		}
		return lease{valid: time.Since(start) < ttl, release: lock.Release}, nil
	}
}

// openRueidislock opens rueidislock. Its constructor connects, so that is part of the first acquire.
func openRueidislock(tb testing.TB, s settings) acquireFunc {
	client := rueidis.ClientOption{InitAddress: s.addrs, TLSConfig: s.tls, ForceSingleClient: true}
	connect := sync.OnceValues(func() (rueidislock.Locker, error) {
		locker, err := bench.NewRueidislock(client, s.ttl)
		if err == nil {
			tb.Cleanup(locker.Close)
		}
		return locker, err
	})
	return func(ctx context.Context, resource string) (lease, error) {
		locker, err := connect()
		if err != nil {
			return lease{}, err
		}
		held, cancel, err := locker.TryWithContext(ctx, resource)
		if err != nil {
			return lease{}, err
		}
		release := func(context.Context) error {
			cancel()
			return nil
		}
		return lease{valid: held.Err() == nil, release: release}, nil
	}
}

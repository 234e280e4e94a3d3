package bench

import (
	"context"
	"crypto/tls"
	"math"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// A Library opens one client of a [Crowd] on some servers. It is closed with tb.
type Library func(tb testing.TB, addrs []string, dial Dial) Take

// Dial opens a connection.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// RedlockLibrary is this library by URI, with default settings.
func RedlockLibrary(tb testing.TB, addrs []string, dial Dial) Take {
	return takeWith(dialManager(tb, addrs, dial))
}

// ClientLibrary is this library through go-redis clients, with default settings.
func ClientLibrary(tb testing.TB, addrs []string, dial Dial) Take {
	return takeWith(newManager(tb, onClients(dialClients(tb, addrs, dial))))
}

// SemaphoreLibrary is this library's semaphore.
func SemaphoreLibrary(permits int) Library {
	return func(tb testing.TB, addrs []string, dial Dial) Take {
		s, err := recipes.NewSemaphore(dialManager(tb, addrs, dial), "crowded", permits)
		require.NoError(tb, err)
		return func(ctx context.Context, _ string) (func(context.Context) error, error) {
			permit, err := s.Acquire(ctx)
			if err != nil {
				return nil, err
			}
			return permit.Unlock, nil
		}
	}
}

// SharedLibrary is this library's shared lock. The first clients are writers, each with its own manager.
// The others are readers, and use readerManagers managers in turn.
func SharedLibrary(writers, readerManagers int) Library {
	var managers []*redlock.Manager
	clients := 0
	return func(tb testing.TB, addrs []string, dial Dial) Take {
		clients++
		if clients <= writers {
			return RedlockLibrary(tb, addrs, dial)
		}
		if len(managers) < readerManagers {
			managers = append(managers, dialManager(tb, addrs, dial))
		}
		m := managers[(clients-writers-1)%readerManagers]
		return func(ctx context.Context, resource string) (func(context.Context) error, error) {
			lock, err := m.Lock(ctx, resource, redlock.WithShared())
			return lock.Unlock, err
		}
	}
}

func dialManager(tb testing.TB, addrs []string, dial Dial) *redlock.Manager {
	nodes, err := redlock.ParseNodes(addrs)
	require.NoError(tb, err)
	for i := range nodes {
		nodes[i].Dialer = dial
	}
	return newManager(tb, redlock.Config{Nodes: nodes})
}

func dialClients(tb testing.TB, addrs []string, dial Dial) (clients []redis.UniversalClient) {
	for _, addr := range addrs {
		client := redis.NewClient(&redis.Options{Addr: addr, Dialer: dial})
		tb.Cleanup(func() { _ = client.Close() })
		clients = append(clients, client)
	}
	return clients
}

// ShortRetry is the delay for a polling peer whose user wants short waits, at the cost of more requests.
const ShortRetry = 5 * time.Millisecond

// ShortRedsyncRetry retries after [ShortRetry] on average. Like redsync's default, the delay is random.
var ShortRedsyncRetry = redsync.WithRetryDelayFunc(func(int) time.Duration { return ShortRetry/2 + rand.N(ShortRetry) })

// RedsyncLibrary is redsync, by default with its own retry delay. Only the context makes it give up.
func RedsyncLibrary(options ...redsync.Option) Library {
	options = append(options, redsync.WithExpiry(TTL), redsync.WithTries(math.MaxInt))
	return func(tb testing.TB, addrs []string, dial Dial) Take {
		r := newRedsync(dialClients(tb, addrs, dial))
		return func(ctx context.Context, resource string) (func(context.Context) error, error) {
			mutex := r.NewMutex(resource, options...)
			if err := mutex.LockContext(ctx); err != nil {
				return nil, err
			}
			return func(ctx context.Context) error { return unlockRedsync(ctx, mutex) }, nil
		}
	}
}

// RedislockRetry is the retry delay in the example of bsm/redislock, which has no default.
const RedislockRetry = 100 * time.Millisecond

// RedislockLibrary is bsm/redislock on one server.
func RedislockLibrary(retry time.Duration) Library {
	return func(tb testing.TB, addrs []string, dial Dial) Take {
		locker := redislock.New(dialClients(tb, addrs, dial)[0])
		options := &redislock.Options{RetryStrategy: redislock.LinearBackoff(retry)}
		return func(ctx context.Context, resource string) (func(context.Context) error, error) {
			lock, err := locker.Obtain(ctx, resource, TTL, options)
			if err != nil {
				return nil, err
			}
			return lock.Release, nil
		}
	}
}

// RueidislockLibrary is rueidislock on one server.
func RueidislockLibrary(tb testing.TB, addrs []string, dial Dial) Take {
	locker, err := NewRueidislock(rueidis.ClientOption{
		InitAddress: addrs, ForceSingleClient: true,
		DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return dial(ctx, "tcp", addr)
		},
	}, TTL)
	require.NoError(tb, err)
	tb.Cleanup(locker.Close)
	return takeWithRueidislock(locker)
}

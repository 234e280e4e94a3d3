package bench

import (
	"context"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/redlock-go/redlock/redlock"
)

// Take waits for a resource. What it returns gives the resource back.
type Take func(ctx context.Context, resource string) (release func(context.Context) error, err error)

// Contenders are the libraries that are notified of a release, by name.
// Each is opened once in a process, with the addresses of the servers.
var Contenders = map[string]func(addrs []string) (Take, error){
	ByURI:         openByURI,
	ThroughClient: openThroughClient,
	Rueidislock:   openRueidislock,
}

func openByURI(addrs []string) (Take, error) {
	m, err := redlock.Open(addrs...)
	return takeWith(m), err
}

func openThroughClient(addrs []string) (Take, error) {
	var clients []redis.UniversalClient
	for _, addr := range addrs {
		clients = append(clients, redis.NewClient(&redis.Options{Addr: addr}))
	}
	m, err := redlock.New(onClients(clients))
	return takeWith(m), err
}

func takeWith(m *redlock.Manager) Take {
	return func(ctx context.Context, resource string) (func(context.Context) error, error) {
		lock, err := m.Lock(ctx, resource)
		if err != nil {
			return nil, err
		}
		return lock.Unlock, nil
	}
}

// openRueidislock needs a set-up with one server.
func openRueidislock(addrs []string) (Take, error) {
	locker, err := NewRueidislock(rueidis.ClientOption{InitAddress: addrs, ForceSingleClient: true}, TTL)
	return takeWithRueidislock(locker), err
}

func takeWithRueidislock(locker rueidislock.Locker) Take {
	return func(ctx context.Context, resource string) (func(context.Context) error, error) {
		held, release, err := locker.WithContext(ctx, resource)
		if err != nil {
			return nil, err
		}
		return func(context.Context) error { return unlockRueidislock(held, release) }, nil
	}
}

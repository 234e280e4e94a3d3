package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// maxLoad is how long loading and storing an entry may take.
const maxLoad = 5 * time.Second

// loadLockTTL is how long a crashed loader blocks the other instances. It must stay well below their wait in cached,
// or they all give up and load. If you set Config.Margin or Config.RenewInterval, both the TTL and the wait must
// grow with it, or the manager can refuse the lock.
const loadLockTTL = 3 * time.Second

// A cache holds values that are slow to load. In a real service, all instances share it, and its entries expire.
// Its methods need short timeouts of their own. An error of the cache must not fail a request, so they only log it.
type cache interface {
	// Get reports an error as a miss.
	Get(ctx context.Context, key string) (value string, found bool)

	Set(ctx context.Context, key, value string)
}

// cached returns the cache's entry for key. If that is missing, normally only one request of one instance calls load.
func (s *service) cached(ctx context.Context, key string, load func(context.Context) (string, error)) (string, error) {
	if value, found := s.cache.Get(ctx, key); found {
		return value, nil
	}
	// s.loads is a singleflight.Group, which joins the requests of this process.
	// Do not use its DoChan, with which a panic in load would end the process.
	value, err, _ := s.loads.Do(key, func() (any, error) {
		ctx := context.WithoutCancel(ctx) // one canceled request must not fail the others
		short, cancelShort := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancelShort()

		resource := "cache:" + key
		lock, err := s.locks.TryLock(short, resource, redlock.WithAutoRenew(), redlock.WithTTL(loadLockTTL))
		if errors.Is(err, redlock.ErrTaken) { // Redis works, so wait for the other instance's load
			lock, err = s.locks.Lock(ctx, resource, redlock.WithAutoRenew(), redlock.WithTTL(loadLockTTL),
				redlock.WithWait(maxLoad+time.Second))
		}
		if err == nil {
			defer func() { _ = lock.Unlock(short) }() // the release is sent even after the deadline
		} else {
			s.logger.Info("filling the cache without a lock", "key", key, "error", err)
		}

		if value, found := s.cache.Get(ctx, key); found {
			return value, nil
		}
		// A lost lock does not cancel the load: the lock only saves work, so the value is still good.
		ctx, cancel := context.WithTimeout(ctx, maxLoad)
		defer cancel()
		value, err := load(ctx)
		if err != nil {
			return "", err
		}
		s.cache.Set(ctx, key, value)
		return value, nil
	})
	return value.(string), err
}

// A memoryCache stands in for a redisCache. Each process has its own, and its entries never expire.
type memoryCache struct{ entries sync.Map }

func (c *memoryCache) Get(_ context.Context, key string) (string, bool) {
	entry, _ := c.entries.Load(key)
	value, found := entry.(string)
	return value, found
}

func (c *memoryCache) Set(_ context.Context, key, value string) { c.entries.Store(key, value) }

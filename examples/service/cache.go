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

// loadLockTTL is how long a crashed loader blocks the other instances. It must stay well below their wait in
// lockEntry, or they all give up and load. If you set Config.Margin or Config.RenewInterval, both the TTL and the wait
// must grow with it, or the manager can refuse the lock.
const loadLockTTL = 3 * time.Second

// errMiss means that the cache works, but has no entry for a key.
var errMiss = errors.New("not in the cache")

// A cache holds values that are slow to load. In a real service, all instances share it, and its entries expire.
// Its methods need short timeouts of their own. They log their failures, which must not fail a request.
type cache interface {
	// Get returns errMiss if key has no entry, and another error if the cache has failed.
	Get(ctx context.Context, key string) (string, error)

	Set(ctx context.Context, key, value string)
}

// cached returns the cache's entry for key. If that is missing, normally only one request of one instance calls load.
func (s *service) cached(ctx context.Context, key string, load func(context.Context) (string, error)) (string, error) {
	if value, err := s.cache.Get(ctx, key); err == nil {
		return value, nil
	}
	// s.loads is a singleflight.Group, which joins the requests of this process.
	// Do not use its DoChan, with which a panic in load would end the process.
	value, err, _ := s.loads.Do(key, func() (any, error) {
		ctx := context.WithoutCancel(ctx) // one canceled request must not fail the others

		// Lock only after a miss, because a cache that fails cannot pass on the holder's value.
		// Read again to decide that, or one timeout on each instance would make them all load.
		value, err := s.cache.Get(ctx, key)
		if errors.Is(err, errMiss) {
			unlock := s.lockEntry(ctx, key)
			defer unlock()
			value, err = s.cache.Get(ctx, key) // an earlier holder may have stored it
		}
		if err == nil {
			return value, nil
		}

		// A lost lock does not cancel the load: the lock only saves work, so the value is still good.
		ctx, cancel := context.WithTimeout(ctx, maxLoad)
		defer cancel()
		value, err = load(ctx)
		if err != nil {
			return "", err
		}
		s.cache.Set(ctx, key, value)
		return value, nil
	})
	return value.(string), err
}

// lockEntry acquires the lock for loading key, if it can. The caller goes on in either case.
func (s *service) lockEntry(ctx context.Context, key string) (unlock func()) {
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()

	resource := "cache:" + key
	lock, err := s.locks.TryLock(short, resource, redlock.WithAutoRenew(), redlock.WithTTL(loadLockTTL))
	if errors.Is(err, redlock.ErrTaken) { // Redis works, so wait for the other instance's load
		lock, err = s.locks.Lock(ctx, resource, redlock.WithAutoRenew(), redlock.WithTTL(loadLockTTL),
			redlock.WithWait(maxLoad+time.Second))
	}
	if err != nil {
		s.logger.Info("filling the cache without a lock", "key", key, "error", err)
		return func() {}
	}
	return func() { _ = lock.Unlock(short) } // with a canceled context, it sends the release but waits only briefly
}

// A memoryCache stands in for a redisCache. Each process has its own, and its entries never expire.
type memoryCache struct{ entries sync.Map }

func (c *memoryCache) Get(_ context.Context, key string) (string, error) {
	entry, found := c.entries.Load(key)
	if !found {
		return "", errMiss
	}
	return entry.(string), nil
}

func (c *memoryCache) Set(_ context.Context, key, value string) { c.entries.Store(key, value) }

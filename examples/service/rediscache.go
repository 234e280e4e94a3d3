package main

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

const (
	// cacheTimeout limits each call of a redisCache. It must also cover the handshake of a new connection,
	// which takes several round trips, or nothing is ever cached.
	cacheTimeout = 100 * time.Millisecond

	// entryTTL is how long a redisCache keeps an entry.
	entryTTL = 10 * time.Minute
)

// errCacheURL replaces the errors of the URL parsers, which can quote the password.
var errCacheURL = errors.New("expected one redis://, rediss:// or unix:// URL, " +
	"such as redis://user:password@host:6379/0, with a percent-encoded password and only the options of go-redis")

// cacheOptions returns the options for the client of a redisCache.
func cacheOptions(rawURL string) (*redis.Options, error) {
	// go-redis would connect to the wrong host for "redis:6379", or for a password that contains "#".
	if u, err := url.Parse(rawURL); err != nil || u.Opaque != "" || u.Fragment != "" {
		return nil, errCacheURL
	}
	options, err := redis.ParseURL(rawURL)
	if err != nil {
		return nil, errCacheURL
	}
	// go-redis accepts a list of hosts or "host,password=secret" as an address, which each error would then quote.
	if _, err := redlock.ParseNode(options.Addr); err != nil {
		return nil, errCacheURL
	}
	// Without this, go-redis ignores the context's deadline while it reads a reply,
	// so a server that hangs would delay each call by seconds.
	options.ContextTimeoutEnabled = true
	return options, nil
}

// A redisCache is a cache on one Redis server, which all instances share.
type redisCache struct {
	client *redis.Client // created with cacheOptions
	logger *slog.Logger
}

func (c *redisCache) Get(ctx context.Context, key string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	value, err := c.client.Get(ctx, key).Result()
	if errors.Is(err, redis.Nil) {
		return "", errMiss
	}
	if err != nil {
		c.logError(ctx, "cannot read from the cache", key, err)
	}
	return value, err
}

func (c *redisCache) Set(ctx context.Context, key, value string) {
	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	if err := c.client.Set(ctx, key, value, entryTTL).Err(); err != nil {
		c.logError(ctx, "cannot write to the cache", key, err)
	}
}

// logError logs the error of a call, unless its request was canceled.
func (c *redisCache) logError(ctx context.Context, message, key string, err error) {
	if !errors.Is(ctx.Err(), context.Canceled) {
		c.logger.Warn(message, "key", key, "error", err)
	}
}

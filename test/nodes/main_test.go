// Package nodes tests every kind of node on real servers: addresses, Sentinel, Redis
// Cluster and the application's own go-redis clients.
//
// Every entry of behaviors runs on every entry of deployments. The other tests cover what
// is specific to one kind.
package nodes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// patience bounds every wait for an event. It is much shorter than longTTL.
const (
	patience = 20 * time.Second
	longTTL  = 5 * time.Minute
)

// quiet discards the log of go-redis, which has several lines for every failover client.
type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

func TestMain(m *testing.M) {
	redis.SetLogger(quiet{})
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: zone.dial}
	code := m.Run()
	// Closing a client from NewFailoverClusterClient does not end its subscription to Sentinel.
	leaks := []goleak.Option{
		goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9.(*sentinelFailover).listen"),
		goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9.(*channel).initHealthCheck.func1"),
		goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9.(*channel).initMsgChan.func1"),
		// go-redis notices only once a second that the pool whose server it redials is closed.
		goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial"),
	}
	if err := errors.Join(servers.Close(), goleak.Find(leaks...)); err != nil {
		fmt.Println(err)
		code = 1
	}
	os.Exit(code)
}

// onRedisAndValkey runs test in parallel on both servers.
func onRedisAndValkey(t *testing.T, test func(*testing.T, servers.Kind)) {
	t.Parallel()
	for _, kind := range []servers.Kind{servers.Redis80, servers.Valkey81} {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			test(t, kind)
		})
	}
}

package servers

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

// minUptime is the uptime_in_seconds from which a server has no grace period, by its mode.
var minUptime = map[string]int{"standalone": 3, "cluster": 5}

// startOld returns n servers once they are past their grace period, unless [Options.Young] is set.
func startOld(ctx context.Context, kind Kind, n int, options Options) ([]*Server, error) {
	started, err := startAll(n, func(int) (*Server, error) {
		if s := reserve.take(kind, options); s != nil {
			return s, nil
		}
		return start(ctx, kind, options, loopback.Port())
	})
	if err != nil {
		return nil, err
	}
	for _, s := range started {
		if err := s.awaitAge(ctx); err != nil {
			return nil, errors.Join(err, stopAll(started))
		}
	}
	return started, nil
}

// AwaitAge returns when a manager that connects to s for the first time finds no grace period.
func (s *Server) AwaitAge(t testing.TB) {
	t.Helper()
	if err := s.awaitAge(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// awaitAge does not wait for a Sentinel or a server that refuses INFO, which have no period.
func (s *Server) awaitAge(ctx context.Context) error {
	if s.options.Young {
		return nil
	}
	return await(ctx, func(ctx context.Context) error {
		info := s.Client.InfoMap(ctx, "server")
		if _, refused := errors.AsType[redis.Error](info.Err()); refused {
			return nil
		}
		if info.Err() != nil {
			return info.Err()
		}
		mode := info.Item("Server", "redis_mode") + info.Item("Server", "server_mode")
		uptime, err := strconv.Atoi(info.Item("Server", "uptime_in_seconds"))
		if err == nil && uptime < minUptime[mode] {
			return fmt.Errorf("%s has been up for only %d s", s.Addr, uptime)
		}
		return err
	})
}

// A stock is servers that were started before any test has asked for them.
type stock struct {
	kind    Kind
	options Options
	servers chan *Server // the oldest first
}

var reserve stock

// StartAhead keeps n servers running in reserve, so that a test that asks for exactly this kind and these options need
// not wait for the grace period. TestMain calls it once before the tests, and stop after them.
func StartAhead(kind Kind, n int, options Options) (stop func() error) {
	reserve = stock{kind, options, make(chan *Server, n-1)}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer close(reserve.servers)
		for ctx.Err() == nil {
			s, err := start(context.Background(), kind, options, loopback.Port())
			if err != nil {
				return // each test then starts its own, and reports why it cannot
			}
			reserve.servers <- s
		}
	}()
	return func() error {
		cancel()
		var unused []*Server
		for s := range reserve.servers {
			unused = append(unused, s)
		}
		return stopAll(unused)
	}
}

// take returns the oldest server, or nil if the stock is not of that sort or has ended.
func (s *stock) take(kind Kind, options Options) *Server {
	if s.servers == nil || kind.Name != s.kind.Name || !reflect.DeepEqual(options, s.options) {
		return nil
	}
	return <-s.servers
}

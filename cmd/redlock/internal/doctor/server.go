package doctor

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

const pings = 5

func timeout(n redlock.Node) time.Duration { return cmp.Or(n.ConnectTimeout, 2*time.Second) }

// A server is what was observed about one Redis server.
type server struct {
	address     string
	member      bool              // it is one of several masters that a cluster has announced
	err         error             // why it cannot be reached
	sentinelErr error             // a problem that did not prevent its discovery
	roundTrip   time.Duration     // the median
	info        map[string]string // empty if INFO is denied
	infoDenied  bool              // by the ACL
	appendfsync string            // empty if CONFIG is denied

	// Some servers check a script's writes against the permissions of "default" when they load the append-only file.
	defaultRefused bool // the node relies on that file, and "default" is known to lack the permissions
}

func observe(ctx context.Context, cfg redlock.Config, n redlock.Node, client redis.UniversalClient) server {
	s := server{address: addressOf(client), info: make(map[string]string)}
	s.roundTrip, s.err = measure(ctx, client, timeout(n))
	if s.err != nil {
		return s
	}
	info, err := client.Info(ctx).Result()
	s.infoDenied = redis.IsPermissionError(err)
	for line := range strings.Lines(info) {
		if key, value, found := strings.Cut(strings.TrimSpace(line), ":"); found {
			s.info[key] = value
		}
	}
	s.appendfsync = client.ConfigGet(ctx, "appendfsync").Val()["appendfsync"]
	if s.info["aof_enabled"] == "1" && cfg.RestartGuard == 0 {
		reply, err := client.ACLDryRun(ctx, "default", "SET", cfg.KeyPrefix+probeName(), "x").Result()
		s.defaultRefused = err == nil && reply != "OK" // a refusal is a string, and not an error
	}
	return s
}

func measure(ctx context.Context, client redis.UniversalClient, limit time.Duration) (time.Duration, error) {
	times := make([]time.Duration, pings)
	for i := range times {
		start := time.Now()
		ctx, cancel := context.WithTimeout(ctx, limit)
		err := client.Ping(ctx).Err()
		cancel()
		if err != nil {
			return 0, err
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return times[pings/2], nil
}

// replicas returns how many replicas can acknowledge a write, or 0 if INFO does not say. One that is still
// synchronizing cannot. A server that does not report their states is trusted.
func (s server) replicas() int {
	n, _ := strconv.Atoi(s.info["connected_slaves"])
	for field, value := range s.info {
		_, state, reported := strings.Cut(value, "state=")
		if strings.HasPrefix(field, "slave") && reported && !strings.HasPrefix(state, "online") {
			n--
		}
	}
	return max(n, 0)
}

func (s server) clustered() bool { return s.info["cluster_enabled"] == "1" }

// sharded reports whether the library uses sharded Pub/Sub on the server.
func (s server) sharded() bool {
	return s.clustered() && !strings.HasPrefix(s.info["redis_version"], "6.")
}

func addressOf(client redis.UniversalClient) string {
	if single, ok := client.(*redis.Client); ok {
		return single.Options().Addr
	}
	return ""
}

// hostOf returns "" for the path of a socket.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

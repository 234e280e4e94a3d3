package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// openDefault returns a manager with default timeouts. A zero ttl is the default TTL.
func openDefault(t *testing.T, nodes []redlock.Node, ttl time.Duration) *redlock.Manager {
	t.Helper()
	m, err := redlock.New(redlock.Config{Nodes: nodes, TTL: ttl})
	must(t, err)
	t.Cleanup(func() { mustClose(t, m) })
	return m
}

// The first call to a distant TLS server succeeds, with at most two round trips between
// the TLS handshake and the acquire.
func TestDefaults_ColdTLS(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	server := servers.Start(t, home(), servers.Options{Password: "secret", TLS: &servers.TLS{CA: ca, Cert: ca.Server(t)}})
	for _, rtt := range []time.Duration{40 * time.Millisecond, 150 * time.Millisecond} {
		for _, ttl := range []time.Duration{0, time.Second} {
			t.Run(fmt.Sprintf("rtt=%v,ttl=%v", rtt, ttl), func(t *testing.T) {
				t.Parallel()
				relay := proxy.StartRelay(t, server.Addr, rtt)
				nodes := []redlock.Node{{Host: "127.0.0.1", Port: relay.Port, Password: "secret", TLSConfig: ca.Config(t)}}
				_, err := openDefault(t, nodes, ttl).TryLock(t.Context(), t.Name())
				must(t, err)
				// The TLS 1.3 handshake and the acquire take one round trip each. The check for a load
				// balancer takes two, concurrently on another connection.
				// With a short TTL, the count can also include a second attempt.
				if setup := relay.RoundTrips() - 4; ttl == 0 && setup > 2 {
					t.Errorf("%d round trips between TLS and the acquire, want at most 2", setup)
				}
				must(t, openDefault(t, nodes, ttl).Ping(t.Context()))
			})
		}
	}
}

// TryLock needs one round trip to report a held lock or a key of the wrong type.
func TestTryLock_OneRoundTrip(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(t *testing.T, q *quorum) {
		held := q.resource(t)
		q.put(t, held, "other", time.Minute, 0)
		list := q.resource(t)
		must(t, q.servers[0].Client.RPush(t.Context(), list, "item").Err())
		defer q.drop(t, list, 0)
		relay := proxy.StartRelay(t, q.servers[0].Addr, 20*time.Millisecond)
		m := openDefault(t, []redlock.Node{redlock.Addr("127.0.0.1", relay.Port)}, 0)
		must(t, m.Ping(t.Context()))

		// A health check can add a round trip, so the best of three calls counts.
		tryLock := func(resource string) (err error) {
			var counts []int
			for range 3 {
				before := relay.RoundTrips()
				_, err = m.TryLock(t.Context(), resource)
				counts = append(counts, relay.RoundTrips()-before)
			}
			if slices.Min(counts) > 1 {
				t.Errorf("%v: took %v round trips, want 1", err, counts)
			}
			return err
		}
		wantErr(t, tryLock(held), redlock.ErrTaken)
		wantBad(t, tryLock(list), "resource", "")
	})
}

package transport_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// If only a published port is reachable, as in Docker, errors and the log name the address that it announces.
func TestAnnounced_Unreachable(t *testing.T) {
	t.Parallel()
	const published = "10.9.9.9:7000"
	type testCase struct {
		kind        string
		silent      bool
		nodeTimeout time.Duration
	}
	cases := make(map[string]testCase)
	for _, kind := range []string{"Sentinel", "cluster", "member", "cluster client"} {
		cases[kind+"/refused"] = testCase{kind: kind}
		cases[kind+"/silent"] = testCase{kind: kind, silent: true}
		cases[kind+"/NodeTimeout"] = testCase{kind, true, 250 * time.Millisecond}
	}
	rig.ForEachCase(t, 1, redlock.Config{}, cases, func(t *testing.T, r *rig.Rig, c testCase) {
		announced := r.Net.StartCluster(t, 3).Shards()[0].Master().Address()
		target := announced
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			switch {
			case address == published:
				return r.Net.DialContext(ctx, network, target)
			case c.silent:
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return nil, syscall.ECONNREFUSED
		}
		defer faketime.Sleep(time.Minute) // go-redis does not wait for its background dials
		node := redlock.Node{Cluster: []string{published}, Dialer: dial}
		switch c.kind {
		case "Sentinel":
			target = r.Net.StartSentinel(t, "10.9.9.1:26379", announced).Address()
			node = redlock.Node{Sentinels: []string{published}, Master: fakeredis.MasterName, Dialer: dial}
		case "member":
			node = redlock.Node{Host: published, Dialer: dial}
		case "cluster client":
			client := redis.NewClusterClient(&redis.ClusterOptions{
				Addrs: []string{published}, Dialer: dial, Protocol: 2, DisableIdentity: true,
				MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
			})
			defer client.Close()
			node = redlock.Client(client)
		}
		var log strings.Builder
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}, NodeTimeout: c.nodeTimeout},
			redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		_, first := m.TryLock(t.Context(), "a")
		faketime.Sleep(3 * time.Second)
		later := m.Ping(t.Context())
		require.NoError(t, m.Close(t.Context()))
		require.ErrorIs(t, first, redlock.ErrNoQuorum)
		require.ErrorIs(t, later, redlock.ErrNoQuorum)
		for _, text := range []string{first.Error(), later.Error(), log.String()} {
			if !strings.Contains(text, announced) || strings.Contains(text, "TLS") {
				t.Errorf("got %q, want the address %s and no hint about TLS", text, announced)
			}
		}
	})
}

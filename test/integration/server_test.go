package integration

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// onBothTransports runs test with a node for uri, and with a go-redis client for it.
func onBothTransports(t *testing.T, uri string, test func(*testing.T, redlock.Node)) {
	t.Run("address", func(t *testing.T) { test(t, parse(t, uri)) })
	t.Run("client", func(t *testing.T) {
		options, err := redis.ParseURL(uri)
		require.NoError(t, err)
		options.ReadTimeout = longTimeout
		test(t, borrow(t, redis.NewClient(options)))
	})
}

// A proxy that closes the connection on HELLO, as twemproxy does, is named as the likely cause.
func TestServer_Twemproxy(t *testing.T) {
	t.Parallel()
	p := proxy.Start(t, servers.Start(t, servers.Default, servers.Options{}).Addr)
	p.Handle(func(message proxy.Message) proxy.Action {
		if slices.Contains([]string{"HELLO", "INFO", "CLIENT", "SCRIPT"}, message.Name) {
			return proxy.Reset
		}
		return proxy.Pass
	})
	onBothTransports(t, "redis://"+p.Addr, func(t *testing.T, node redlock.Node) {
		require.ErrorContains(t, open(t, node).Ping(t.Context()), "twemproxy")
	})
}

// Ping fails for a user who may not run scripts, and so could never release a lock.
func TestServer_NoScripts(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{Young: true, Users: []string{
		"noscripting on >secret ~* &* +@all -@scripting",
		"loadonly on >secret ~* &* +@all -eval -evalsha",
	}})
	for _, user := range []string{"noscripting", "loadonly"} {
		t.Run(user, func(t *testing.T) {
			onBothTransports(t, "redis://"+user+":secret@"+s.Addr, func(t *testing.T, node redlock.Node) {
				require.ErrorContains(t, open(t, node).Ping(t.Context()), "eval")
			})
		})
	}
}

// A policy that can evict locks causes one warning that names it.
func TestServer_EvictionPolicy(t *testing.T) {
	t.Parallel()
	for policy, want := range map[string]int{"volatile-lru": 1, "allkeys-lru": 1, "noeviction": 0} {
		t.Run(policy, func(t *testing.T) {
			s := servers.Start(t, servers.Default, evicting(policy))
			onBothTransports(t, s.URI(), func(t *testing.T, node redlock.Node) { wantWarnings(t, node, policy, want) })
		})
	}
	t.Run("cluster", func(t *testing.T) {
		options := servers.ClusterOptions{NoReplicas: true, Member: evicting("volatile-lru")}
		c := servers.StartCluster(t, servers.Default, options)
		wantWarnings(t, parse(t, c.URI()), "volatile-lru", 1)
	})
}

// A policy that evicts renewed locks is refused, unless the server has no memory limit. AllowEviction accepts any
// policy without a warning.
func TestServer_EvictionRefused(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Default, servers.Options{})
	set := func(name, value string) { require.NoError(t, s.Client.ConfigSet(t.Context(), name, value).Err()) }
	nodes := []redlock.Node{parse(t, s.URI()), borrow(t, redis.NewClient(&redis.Options{Addr: s.Addr}))}
	for _, policy := range []string{"volatile-ttl", "volatile-lfu", "allkeys-lfu", "volatile-random", "allkeys-random"} {
		set("maxmemory-policy", policy)
		for _, node := range nodes {
			set("maxmemory", "100mb")
			_, err := open(t, node).TryLock(t.Context(), "a")
			requirelock.ConfigError(t, err, "nodes[0]", policy, "noeviction", "allow_eviction")

			var log strings.Builder
			cfg := patient(redlock.Config{Nodes: []redlock.Node{node}, AllowEviction: true})
			m := openConfig(t, cfg, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			require.NoError(t, cycle(t.Context(), m, "a"))
			closeManager(t, m)
			require.Equal(t, "the log", log.String(), "")

			set("maxmemory", "0")
			require.NoError(t, cycle(t.Context(), open(t, node), "a"))
		}
	}
}

func evicting(policy string) servers.Options {
	return servers.Options{Config: []string{"maxmemory 100mb", "maxmemory-policy " + policy}, Young: true}
}

func wantWarnings(t *testing.T, node redlock.Node, phrase string, want int) {
	t.Helper()
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	m := openConfig(t, patient(redlock.Config{Nodes: []redlock.Node{node}}), redlock.WithLogger(logger))
	require.NoError(t, m.Admit(t.Context()))
	for _, tag := range shardTags {
		require.NoError(t, cycle(t.Context(), m, tag))
	}
	closeManager(t, m)
	if got := strings.Count(log.String(), phrase); got != want {
		t.Errorf("%d warnings name %s, want %d:\n%s", got, phrase, want, &log)
	}
}

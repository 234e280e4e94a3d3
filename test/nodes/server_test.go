package nodes

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// onBothTransports runs test with a node for uri, and with a go-redis client for it.
func onBothTransports(t *testing.T, uri string, test func(*testing.T, redlock.Node)) {
	t.Run("direct", func(t *testing.T) { test(t, parse(t, uri)) })
	t.Run("client", func(t *testing.T) {
		options, err := redis.ParseURL(uri)
		must(t, err)
		test(t, borrow(t, redis.NewClient(options)))
	})
}

// A server votes although HELLO lists the arguments of a module, as on Redis Stack.
func TestServer_ModuleArguments(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("cc"); err != nil {
		servers.SkipFor(t, "building a module requires a C compiler (cc)")
	}
	module := filepath.Join(t.TempDir(), "module.so")
	if out, err := exec.Command("cc", "-shared", "-fPIC", "-o", module, "testdata/module.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := servers.Start(t, servers.Redis80, servers.Options{Config: []string{"loadmodule " + module + " LIMIT 10"}})
	onBothTransports(t, s.URI(), func(t *testing.T, node redlock.Node) {
		must(t, cycle(t.Context(), open(t, node), t.Name()))
	})
}

// One address may lead to a different Sentinel on every connection.
func TestServer_BalancedSentinels(t *testing.T) {
	t.Parallel()
	s := servers.StartSentinels(t, servers.Redis80, servers.SentinelOptions{})
	var backends []*proxy.Proxy
	for _, addr := range s.Addrs() {
		backends = append(backends, proxy.Start(t, addr))
	}
	group := s.Groups[0]
	service := backends[0].Addr
	var dials atomic.Int64
	balance := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == service {
			addr = backends[int(dials.Add(1))%len(backends)].Addr
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	m := open(t, redlock.Node{Sentinels: []string{service}, Master: group.Name, Dialer: balance})
	must(t, cycle(t.Context(), m, "job"))
	for range 3 {
		for _, backend := range backends {
			backend.Reset()
		}
		must(t, group.Master(t).Client.ClientKillByFilter(t.Context(), "TYPE", "normal").Err())
		eventually(t, func() error {
			err := cycle(t.Context(), m, "job")
			if errors.As(err, new(*redlock.ConfigError)) {
				t.Fatal(err)
			}
			return err
		})
	}
}

// With the documented ACL on Redis 6.0, a master votes and a writable replica does not.
func TestServer_WritableReplica(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/operations.md")
	must(t, err)
	match := regexp.MustCompile(`ACL SETUSER (locker .*)`).FindSubmatch(page)
	if match == nil {
		t.Fatal("the page has no ACL for the user locker")
	}
	user := regexp.MustCompile(` (resetchannels|&\S+)`).ReplaceAllString(string(match[1]), "")
	s := servers.StartN(t, servers.Redis60, 2, servers.Options{
		Users:  []string{user},
		Config: []string{"replica-read-only no"},
	})
	must(t, s[1].Client.Do(t.Context(), "REPLICAOF", loopback.Host, s[0].Port).Err())
	must(t, cycle(t.Context(), open(t, parse(t, "redis://locker:secret@"+s[0].Addr)), "lock:job"))
	onBothTransports(t, "redis://locker:secret@"+s[1].Addr, func(t *testing.T, node redlock.Node) {
		wantText(t, cycle(t.Context(), open(t, node), "lock:job"), "replica")
	})
}

// A proxy that closes the connection on HELLO, as twemproxy does, is named as the likely cause.
func TestServer_Twemproxy(t *testing.T) {
	t.Parallel()
	p := proxy.Start(t, servers.Start(t, servers.Redis80, servers.Options{}).Addr)
	p.Handle(func(message proxy.Message) proxy.Action {
		if slices.Contains([]string{"HELLO", "INFO", "CLIENT", "SCRIPT"}, message.Name) {
			return proxy.Reset
		}
		return proxy.Pass
	})
	onBothTransports(t, "redis://"+p.Addr, func(t *testing.T, node redlock.Node) {
		wantText(t, open(t, node).Ping(t.Context()), "twemproxy")
	})
}

// Ping fails for a user who may not run scripts, and so could never release a lock.
func TestServer_NoScripts(t *testing.T) {
	t.Parallel()
	s := servers.Start(t, servers.Redis80, servers.Options{Users: []string{
		"noscripting on >secret ~* &* +@all -@scripting",
		"loadonly on >secret ~* &* +@all -eval -evalsha",
	}})
	for _, user := range []string{"noscripting", "loadonly"} {
		t.Run(user, func(t *testing.T) {
			onBothTransports(t, "redis://"+user+":secret@"+s.Addr, func(t *testing.T, node redlock.Node) {
				wantText(t, open(t, node).Ping(t.Context()), "eval")
			})
		})
	}
}

// A policy that can evict locks causes one warning that names it.
func TestServer_EvictionPolicy(t *testing.T) {
	t.Parallel()
	for policy, want := range map[string]int{"volatile-lru": 1, "allkeys-lfu": 1, "noeviction": 0} {
		t.Run(policy, func(t *testing.T) {
			s := servers.Start(t, servers.Redis80, evicting(policy))
			onBothTransports(t, s.URI(), func(t *testing.T, node redlock.Node) { wantWarnings(t, node, policy, want) })
		})
	}
	t.Run("cluster", func(t *testing.T) {
		options := servers.ClusterOptions{NoReplicas: true, Member: evicting("volatile-lru")}
		c := servers.StartCluster(t, servers.Redis80, options)
		wantWarnings(t, parse(t, c.URI()), "volatile-lru", 1)
	})
}

func evicting(policy string) servers.Options {
	return servers.Options{Config: []string{"maxmemory 100mb", "maxmemory-policy " + policy}}
}

func wantWarnings(t *testing.T, node redlock.Node, phrase string, want int) {
	t.Helper()
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	m := openConfig(t, redlock.Config{Nodes: []redlock.Node{node}}, redlock.WithLogger(logger))
	for _, tag := range shardTags {
		must(t, cycle(t.Context(), m, tag))
	}
	must(t, m.Close(t.Context()))
	if got := strings.Count(log.String(), phrase); got != want {
		t.Errorf("%d warnings name %s, want %d:\n%s", got, phrase, want, &log)
	}
}

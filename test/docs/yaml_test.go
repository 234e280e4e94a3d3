package docs_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	goccy "github.com/goccy/go-yaml"
	yamlv3 "gopkg.in/yaml.v3"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// secret is a part of every password here.
const secret = "hush"

// A codec is one of the most widely used YAML packages. The library imports none of them.
type codec struct {
	unmarshal func([]byte, any) error
	marshal   func(any) ([]byte, error)
}

var codecs = map[string]codec{
	"yaml.v3": {yamlv3.Unmarshal, yamlv3.Marshal},
	"go-yaml": {func(b []byte, v any) error { return goccy.Unmarshal(b, v) }, goccy.Marshal},
	"go-yaml, strict": {
		func(b []byte, v any) error { return goccy.UnmarshalWithOptions(b, v, goccy.Strict()) }, goccy.Marshal,
	},
}

// forEachCodec runs a parallel test with each codec.
func forEachCodec(t *testing.T, test func(t *testing.T, c codec)) {
	t.Helper()
	for name, c := range codecs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, c)
		})
	}
}

// yamlConfig has every documented form of a node.
const yamlConfig = `
nodes:
  - rediss://locker:hush@10.0.0.1          # a URI
  - [10.0.0.2, &port 6379]                 # a pair
  - - "::1"
    - 6380
  - {host: 10.0.0.3, port: 6381, db: 1, username: locker, password: hush, minsize: 1, encoding: utf-8}
  - host: 10.0.0.4
    port: *port
    ssl: true
    timeout: 1.5
    replicas: 1
  - sentinels: [[10.0.0.5, 26380], "10.0.0.6"]
    master: locks
    password: hush
    sentinel_password: hush
    sentinel_tls: true
  - redis://:hush@10.0.0.7,10.0.0.8/5?master=others
  - /run/redis.sock
  - 10.0.0.9:6382
ttl: 30s
node_timeout: 100ms
retry_delay_min: 50ms
retry_delay_max: 500ms
attempts: 7
drift_factor: 0.02
margin: 5ms
key_prefix: "lock:"
owner: me
renew_interval: 10s
`

// yamlNodes are the names of the nodes in yamlConfig.
var yamlNodes = []string{
	"10.0.0.1:6379", "10.0.0.2:6379", "[::1]:6380", "10.0.0.3:6381/1", "10.0.0.4:6379", "sentinel:locks",
	"sentinel:others", "unix:/run/redis.sock", "10.0.0.9:6382",
}

// A Config is decoded from YAML, with every form of a node.
func TestYAML_Unmarshal(t *testing.T) {
	t.Parallel()
	forEachCodec(t, func(t *testing.T, c codec) {
		var cfg redlock.Config
		require.NoError(t, c.unmarshal([]byte(yamlConfig), &cfg))
		requireNodes(t, cfg.Nodes, yamlNodes...)
		nodes := cfg.Nodes
		cfg.Nodes = nil
		want := redlock.Config{
			TTL: 30 * time.Second, NodeTimeout: 100 * time.Millisecond, Attempts: 7, DriftFactor: 0.02,
			RetryDelayMin: 50 * time.Millisecond, RetryDelayMax: 500 * time.Millisecond,
			Margin: 5 * time.Millisecond, KeyPrefix: "lock:", Owner: "me", RenewInterval: 10 * time.Second,
		}
		require.Equal(t, "the settings", cfg.String(), want.String())
		require.Equal(t, "nodes[5].SentinelTLS", nodes[5].SentinelTLS, true)
		require.Equal(t, "nodes[5].Password", nodes[5].Password, secret)
		require.Equal(t, "nodes[5].SentinelPassword", nodes[5].SentinelPassword, secret)
	})
}

// ParseNodes accepts the value that a configuration loader has decoded into an any.
func TestYAML_ParseNodes(t *testing.T) {
	t.Parallel()
	forEachCodec(t, func(t *testing.T, c codec) {
		var loaded map[string]any
		require.NoError(t, c.unmarshal([]byte(yamlConfig), &loaded))
		nodes, err := redlock.ParseNodes(loaded["nodes"])
		require.NoError(t, err)
		requireNodes(t, nodes, yamlNodes...)
	})
}

// An inline Config silently loses settings, as the manual warns. TestYAML_RoundTrip has one with a key of its own.
func TestYAML_Inline(t *testing.T) {
	t.Parallel()
	var service struct {
		Locks redlock.Config `yaml:",inline"`
	}
	require.NoError(t, yamlv3.Unmarshal([]byte(`{owner: me, key_prefix: "lock:", restart_guard: 10s}`), &service))
	require.Equal(t, "the Config", service.Locks.String(), redlock.Config{Owner: "me"}.String())
}

// The error for an invalid file names the setting and contains no password. The Config is unchanged.
func TestYAML_Invalid(t *testing.T) {
	t.Parallel()
	forEachCodec(t, func(t *testing.T, c codec) {
		for text, field := range map[string]string{
			"nodes:\n  - redis://a\n  - {host: b, password: hush, colour: red}": "nodes[1].colour",
			"nodes:\n  - redis://a\n  - redis://:hush@b:x":                      "nodes[1].port",
			"nodes:\n  - redis://a\n  - {host: b, password: [hush]}":            "nodes[1].password",
			"nodes:\n  - redis://a\n  - {host: b, port: 6379.5}":                "nodes[1].port",
			"nodes:\n  - redis://a\n  -":                                        "nodes[1]",
			"nodes: [{host: b, password: a,hush}]":                              "nodes[0]",
			"nodes:":                                                            "nodes",
			"ttl: 10000":                                                        "ttl",
			"attempts: 1.5":                                                     "attempts",
			"time_to_live: 10s":                                                 "time_to_live",
			"hush":                                                              "config",
		} {
			cfg := redlock.Config{Owner: "before"}
			err := c.unmarshal([]byte(text), &cfg)
			requirelock.ConfigError(t, err, field)
			if strings.Contains(fmt.Sprintf("%v %+v %#v", err, err, err), secret) {
				t.Errorf("%q: the error shows the password: %v", text, err)
			}
			if cfg.Owner != "before" || cfg.Nodes != nil || cfg.TTL != 0 {
				t.Errorf("%q: the Config was changed to %v", text, cfg)
			}
		}
	})
}

// An encoded Config contains no credentials, and decodes to the same settings and nodes.
func TestYAML_RoundTrip(t *testing.T) {
	t.Parallel()
	forEachCodec(t, func(t *testing.T, c codec) {
		type service struct {
			Redlock redlock.Config
			One     redlock.Node
			At      *redlock.Node
		}
		var before, after service
		require.NoError(t, c.unmarshal([]byte(yamlConfig), &before.Redlock))
		before.One, before.At = before.Redlock.Nodes[0], &before.Redlock.Nodes[3]
		text, err := c.marshal(&before)
		require.NoError(t, err)
		if strings.Contains(string(text), secret) || strings.Contains(string(text), "locker") {
			t.Errorf("the YAML contains a password or a user:\n%s", text)
		}
		if err := c.unmarshal(text, &after); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		requireNodes(t, append(after.Redlock.Nodes, after.One, *after.At), append(yamlNodes, yamlNodes[0], yamlNodes[3])...)
		require.Equal(t, "the decoded Config", after.Redlock.String(), before.Redlock.String())
	})
}

func requireNodes(t *testing.T, nodes []redlock.Node, names ...string) {
	t.Helper()
	require.Equal(t, "the nodes", fmt.Sprint(nodes), fmt.Sprint(names))
}

// New warns if, and only if, a file leaves the host to the default.
func TestYAML_ImplicitHost(t *testing.T) {
	t.Parallel()
	forEachCodec(t, func(t *testing.T, c codec) {
		for text, want := range map[string]bool{
			"":                               true,
			"ttl: 5s":                        true,
			"nodes: [[null, 7001]]":          true,
			"nodes: [{port: 7001}]":          true,
			"nodes: ['redis://:hush@:7001']": true,
			"nodes: [{master: m, sentinels: [[null, 7001]]}]": true,
			"nodes: [[localhost, 7001]]":                      false,
		} {
			var cfg redlock.Config
			require.NoError(t, c.unmarshal([]byte(text), &cfg))
			var log strings.Builder
			m, err := redlock.New(cfg, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			require.NoError(t, err)
			require.NoError(t, m.Close(t.Context()))
			if strings.Contains(log.String(), "localhost is used") != want {
				t.Errorf("%q: logged %q, want a warning: %v", text, log.String(), want)
			}
		}
	})
}

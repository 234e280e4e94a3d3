package redlock_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// The defaults are the documented ones.
func TestNew_Defaults(t *testing.T) {
	t.Parallel()
	host, _ := os.Hostname()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		require.Equal(t, "TTL", lock.TTL(), 10*time.Second)
		require.Equal(t, "Remaining", lock.Remaining(), 9898*time.Millisecond)
		state, err := r.Inspect(t.Context(), "a")
		if want := fmt.Sprintf("%s:%d", host, os.Getpid()); err != nil || state.Owner != want {
			t.Errorf("owner: got %q, want %q; %v", state.Owner, want, err)
		}
	})
	m, err := redlock.New(redlock.Config{})
	require.NoError(t, err)
	require.Equal(t, "manager without nodes", fmt.Sprint(m), "redlock.Manager{localhost:6379}")
}

// New accepts each setting up to its bound.
func TestNew_Bounds(t *testing.T) {
	t.Parallel()
	for _, cfg := range []redlock.Config{
		{TTL: 2*time.Millisecond + 1}, // rounded up
		{Margin: 9898*time.Millisecond - 1}, {RenewInterval: 4949 * time.Millisecond}, {DriftFactor: 0.9},
		{RetryDelayMin: 300 * time.Millisecond}, {RetryDelayMax: 100 * time.Millisecond}, // the defaults of the other
		{Owner: strings.Repeat("x", 256)}, {KeyPrefix: "redlock:"},
	} {
		if _, err := redlock.New(cfg); err != nil {
			t.Errorf("New(%v) = %v, want nil", cfg, err)
		}
	}
}

// New warns about an even number of nodes.
func TestNew_EvenNodes(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 5; n++ {
		var log strings.Builder
		nodes := []redlock.Node{{Host: "a"}, {Host: "b"}, {Host: "c"}, {Host: "d"}, {Host: "e"}}[:n]
		_, err := redlock.New(redlock.Config{Nodes: nodes}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		if err != nil || strings.Contains(log.String(), "odd number") != (n%2 == 0) {
			t.Errorf("New with %d nodes = %v and logged %q, want a warning only for an even number", n, err, &log)
		}
	}
}

// New refuses a node that uses TLS, but would send the password of its Sentinels without it, unless that is explicit.
func TestNew_SentinelPassword(t *testing.T) {
	t.Parallel()
	literal := redlock.Node{Sentinels: []string{"s"}, Master: "m", SentinelPassword: "s3cret", TLSConfig: new(tls.Config)}
	accepted := literal
	accepted.SentinelPlaintext = true
	for input, refused := range map[any]bool{
		&literal: true,
		`{"sentinels": ["s"], "master": "m", "ssl": true, "sentinel_password": "s3cret"}`: true,

		"rediss://s?master=m&sentinel_password=s3cret":           true,
		"redis+sentinel://s/m?tls=true&sentinel_password=s3cret": true,
		"redis://:s3cret@s?master_name=m&tls=true":               true,

		&accepted: false,

		"rediss://s?master=m&sentinel_password=s3cret&sentinel_tls=true":    false,
		"rediss://s?master=m&sentinel_password=s3cret&sentinel_tls=false":   false,
		"rediss+sentinel://s/m?sentinel_password=s3cret":                    false,
		"rediss+sentinel://s/m?sentinel_password=s3cret&sentinel_tls=false": false,
		"rediss://:s3cret@s?master_name=m":                                  false,
		"rediss://:s3cret@s?master=m&sentinel_username=u":                   false,
		"redis://s?master=m&sentinel_password=s3cret":                       false,
	} {
		nodes, err := redlock.ParseNodes(input)
		require.NoError(t, err)
		_, err = redlock.New(redlock.Config{Nodes: nodes})
		if !refused {
			require.NoError(t, err)
			continue
		}
		requirelock.ConfigError(t, err, "nodes[0].sentinel_tls", "unencrypted")
		require.Equal(t, "the error has the password", strings.Contains(err.Error(), "s3cret"), false)
	}
}

// An explicit sentinel_tls=false survives encoding, and no other node gains it.
func TestNode_SentinelPlaintext(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]bool{"": false, "&sentinel_tls=true": false, "&sentinel_tls=false": true} {
		node, err := redlock.ParseNode("rediss://s?master=m" + query)
		require.NoError(t, err)
		data, err := json.Marshal(node)
		require.NoError(t, err)
		var decoded redlock.Node
		require.NoError(t, json.Unmarshal(data, &decoded))
		require.Equal(t, "SentinelPlaintext of "+string(data), decoded.SentinelPlaintext, want)
	}
}

// Settings that cannot work on a cluster are rejected with the reason.
func TestNew_InvalidCluster(t *testing.T) {
	t.Parallel()
	for input, cause := range map[string]string{
		`"redis+cluster://:hush@a/1"`:                   "only database",
		`"redis+cluster://a?master=m"`:                  "its own failover",
		`{"cluster":true,"sentinels":["a"]}`:            "its own failover",
		`"redis+cluster://a?cluster=false"`:             "cannot be false",
		`"unix:///a?cluster=true"`:                      "over TCP",
		`{"cluster":true}`:                              "at least one seed",
		`{"cluster":["a"],"host":"b"}`:                  "add the address",
		`{"cluster":"hush"}`:                            "list of seed",
		`{"cluster":["redis://:hush@a"]}`:               "cluster[0]: invalid address",
		`"redis+cluster://a,b,redis+cluster://c,B"`:     "one vote",
		`"redis+cluster://a,b redis://b"`:               "one vote",
		`["redis://:hush@a,redis+cluster://:hush@b"]`:   "several nodes",
		`"redis+cluster://a", "restart_guard": "1m30s"`: "move between shards",
	} {
		var cfg redlock.Config
		err := json.Unmarshal([]byte(`{"nodes":`+input+`}`), &cfg)
		if err == nil {
			_, err = redlock.New(cfg)
		}
		requireConfigCause(t, input, err, cause)
	}
}

// Config.KeyPrefix, TTL and Owner determine the key that the nodes store.
func TestNew_KeySettings(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{KeyPrefix: "app:", TTL: time.Minute, Owner: "billing"}
	rig.Bubble(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		require.Equal(t, "Resource", lock.Resource(), "a")
		require.Equal(t, "PTTL app:a", r.Nodes[0].PTTL("app:a"), time.Minute)
		_, owner, _ := strings.Cut(r.Nodes[0].Get("app:a"), "@")
		require.Equal(t, "owner in the token", owner, "billing")
	})
}

package redlock_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// requireJSON requires that v encodes to want, in any order of keys.
func requireJSON(t *testing.T, v any, want string) {
	t.Helper()
	var got, wanted any
	encoded, err := json.Marshal(v)
	err = errors.Join(err, json.Unmarshal(encoded, &got), json.Unmarshal([]byte(want), &wanted))
	require.NoError(t, err)
	if fmt.Sprint(got) != fmt.Sprint(wanted) { // package fmt sorts the keys
		t.Fatalf("JSON = %s, want %s", encoded, want)
	}
}

// requireConfigCause requires that err is a ConfigError with the cause and without the password "hush".
func requireConfigCause(t *testing.T, input string, err error, cause string) {
	t.Helper()
	_, ok := errors.AsType[*redlock.ConfigError](err)
	if !ok || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "hush") {
		t.Fatalf("%.60q: got %v, want a *ConfigError with %q and no password", input, err, cause)
	}
}

// unusedClient returns a client that never connects, and so need not be closed.
func unusedClient(addr string) *redis.Client { return redis.NewClient(&redis.Options{Addr: addr}) }

// A Config that is decoded from JSON or YAML encodes to the same document.
func TestConfig_RoundTrip(t *testing.T) {
	t.Parallel()
	text := `{"nodes":[{"host":"a","port":6379},{"host":"b","port":1,"db":2}],"ttl":"30s","node_timeout":"50ms",` +
		`"retry_delay_min":"10ms","retry_delay_max":"1s","attempts":3,"drift_factor":0.02,"margin":"5ms",` +
		`"key_prefix":"app:","owner":"<billing>","auto_renew":true,"renew_interval":"3s","restart_guard":"1m0s"}`
	var fromJSON, fromYAML redlock.Config
	err := errors.Join(fromJSON.UnmarshalJSON([]byte("\ufeff"+text)), json.Unmarshal([]byte(text), &fromJSON),
		fromYAML.UnmarshalYAML(func(to any) error { return json.Unmarshal([]byte(text), to) }))
	yaml, _ := fromYAML.MarshalYAML()
	if err != nil || !strings.Contains(fromYAML.String(), `"<billing>"`) {
		t.Fatalf("decoded %v, %v; want the owner unescaped", fromYAML, err)
	}
	for _, written := range []any{fromJSON, json.RawMessage(fromYAML.String()), yaml} {
		requireJSON(t, written, text)
	}
}

// Decoding changes only the fields that the document has, and none if it fails.
func TestConfig_PartialUpdate(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{TTL: time.Second, Owner: "billing"}
	for _, c := range []struct{ given, want string }{
		{`null`, `{"ttl":"1s","owner":"billing"}`},
		{`{"ttl": "2s", "margin": 0}`, `{"ttl":"2s","owner":"billing"}`},
		{`{"owner": "other", "ttl": true}`, `{"ttl":"2s","owner":"billing"}`},
		{`{"ttl": null}`, `{"owner":"billing"}`},
	} {
		err := json.Unmarshal([]byte(c.given), &cfg)
		requireJSON(t, cfg, c.want)
		require.Equal(t, "rejection of "+c.given, err != nil, strings.Contains(c.given, "true"))
	}
}

// A Node can be decoded as a field of the caller's own struct.
func TestConfig_NodeField(t *testing.T) {
	t.Parallel()
	var own struct{ N redlock.Node }
	require.NoError(t, json.Unmarshal([]byte(`{"N": "redis://:pw@a/1"}`), &own))
	require.Equal(t, "Password", own.N.Password, "pw")
	err := own.N.UnmarshalYAML(func(into any) error { return json.Unmarshal([]byte(`["b", 0]`), into) })
	requirelock.ConfigError(t, err, "node.port")
	require.Equal(t, "DB after the error", own.N.DB, 1)
}

// An encoded Config has no credentials, and can be decoded again.
func TestConfig_EncodesNoSecrets(t *testing.T) {
	t.Parallel()
	nodes, err := redlock.ParseNodes("rediss://u:secret99@a:1/2?timeout=1.5&client_name=x unix://:secret99@/b?db=1 " +
		"redis://:secret99@c,d/5?master=m&sentinel_username=u&sentinel_password=secret99&sentinel_tls=1&replicas=1")
	require.NoError(t, err)
	want := `{"nodes":[{"host":"a","port":1,"db":2,"tls":true,"timeout":"1.5s","client_name":"x"},` +
		`{"socket":"/b","db":1},{"db":5,"sentinels":["c:26379","d:26379"],"master":"m","sentinel_tls":true,"replicas":1}]}`
	requireJSON(t, redlock.Config{Nodes: nodes}, want)
	var back redlock.Config
	require.NoError(t, json.Unmarshal([]byte(want), &back))
	requireJSON(t, back, want)
}

// Invalid JSON is reported with its position and cause.
func TestConfig_InvalidJSON(t *testing.T) {
	t.Parallel()
	for input, cause := range map[string]string{
		"{\"nodes\":\"a\",\n\"nodes\":\"b\"}": "line 2, column 7: duplicate key nodes",
		`{"nodes":"a","Nodes":"b"}`:           "more than once",
		`{"nodes":"a",}`:                      "extra comma",
		`{"nodes":["a" "b"]}`:                 "missing comma",
		`{'nodes':1}`:                         "double quotes",
		`{"owner":"\hush"}`:                   "backslash",
		`{// hush`:                            "comments",
		``:                                    "end of input",
	} {
		requireConfigCause(t, input, new(redlock.Config).UnmarshalJSON([]byte(input)), cause)
	}
}

// Oversized input is rejected, whichever way it arrives.
func TestConfig_Limits(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 64<<10+1)
	cycle := []any{nil}
	cycle[0] = cycle
	for name, input := range map[string]any{
		"nodes": make([]redlock.Node, 100000), "text": strings.Repeat("a ", 1001), "URI": long, "cycle": cycle,
		"password":  redlock.Node{Host: "a", Password: long},
		"Sentinels": strings.Repeat("a,", 1000) + "a?master=m",
	} {
		_, err := redlock.ParseNodes(input)
		requireConfigCause(t, name, err, "the limit is")
	}
	_, err := redlock.New(redlock.Config{KeyPrefix: long})
	requireConfigCause(t, "prefix", err, "key_prefix: too long")
	requireConfigCause(t, "document", new(redlock.Config).UnmarshalJSON(make([]byte, 1<<20+1)), "the limit is")
	entries := `{"owner": [` + strings.Repeat("1,", 100000) + "1]}"
	requireConfigCause(t, "entries", new(redlock.Config).UnmarshalJSON([]byte(entries)), "the limit is")
	_, err = redlock.ParseNode("redis://:p/" + strings.Repeat("@", 20000) + "a")
	requireConfigCause(t, "@", err, "percent-encode")
}

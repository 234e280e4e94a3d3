package redlock_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

func TestDefaultsAreThoseOfTheDocumentation(t *testing.T) {
	host, _ := os.Hostname()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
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

func TestSettingsAreTakenUpToTheirBounds(t *testing.T) {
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

func TestAnEvenNumberOfNodesIsWarnedAbout(t *testing.T) {
	for n := 1; n <= 5; n++ {
		var log strings.Builder
		nodes := []redlock.Node{{Host: "a"}, {Host: "b"}, {Host: "c"}, {Host: "d"}, {Host: "e"}}[:n]
		_, err := redlock.New(redlock.Config{Nodes: nodes}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		if err != nil || strings.Contains(log.String(), "odd number") != (n%2 == 0) {
			t.Errorf("New with %d nodes = %v and logged %q, want a warning only for an even number", n, err, &log)
		}
	}
}

// requireJSON wants v to be written as want is, whatever the order of keys.
func requireJSON(t *testing.T, v any, want string) {
	t.Helper()
	var got, wanted any
	encoded, err := json.Marshal(v)
	err = errors.Join(err, json.Unmarshal(encoded, &got), json.Unmarshal([]byte(want), &wanted))
	require.NoError(t, err)
	if fmt.Sprint(got) != fmt.Sprint(wanted) { // package fmt sorts the keys
		t.Errorf("got %s, want %s", encoded, want)
	}
}

func TestAConfigIsReadFromJSONAndYAMLAndWrittenAsItWasRead(t *testing.T) {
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

func TestReadingAConfigChangesWhatItsKeysNameAndNothingWhereItFails(t *testing.T) {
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

func TestANodeOfTheCallersOwnStructIsRead(t *testing.T) {
	var own struct{ N redlock.Node }
	require.NoError(t, json.Unmarshal([]byte(`{"N": "redis://:pw@a/1"}`), &own))
	require.Equal(t, "Password", own.N.Password, "pw")
	err := own.N.UnmarshalYAML(func(into any) error { return json.Unmarshal([]byte(`["b", 0]`), into) })
	requirelock.ConfigError(t, err, "node.port")
	require.Equal(t, "DB after the error", own.N.DB, 1)
}

func TestNodesOfThisPackageCanBeMixedWithOtherForms(t *testing.T) {
	client := unusedClient("c:1")
	nodes, err := redlock.ParseNodes([]any{
		redlock.Addr("a", 1), &redlock.Node{Host: "b"}, client, redlock.Client(client), "redis://d",
	})
	require.NoError(t, err)
	requireJSON(t, nodes,
		`[{"host":"a","port":1},{"host":"b"},{"client":"c:1"},{"client":"c:1"},{"host":"d","port":6379}]`)
	_, err = redlock.ParseNodes([]redlock.Node{redlock.Addr("a", 1), {}})
	requirelock.ConfigError(t, err, "nodes[1].host")
}

func TestWhatIsWrittenOfAConfigReadsBackWithoutItsSecrets(t *testing.T) {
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

package docs_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/redlock"
)

// Each connection of aioredlock, written as JSON, is the node that the migration guide gives for it.
func TestAioredlock_Connections(t *testing.T) {
	t.Parallel()
	fromPython := strings.NewReplacer("'", `"`, "(", "[", ")", "]", "True", "true")
	for _, row := range pages.Rows(t, root, "aioredlock connection") {
		python, want := pages.Spans(row[0])[0], describeNode(t, pages.Spans(row[1])[0])
		if strings.Contains(python, "Sentinel(") {
			continue // a call, which has no JSON form
		}
		if got := describeNode(t, fromPython.Replace(python)); got != want {
			t.Errorf("%s = %s, want %s", python, got, want)
		}
	}
}

// describeNode decodes a node from JSON, and returns its address, credentials and TLS settings.
func describeNode(t *testing.T, text string) string {
	t.Helper()
	var cfg redlock.Config
	if err := json.Unmarshal([]byte(`{"nodes": [`+text+`]}`), &cfg); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	n := cfg.Nodes[0]
	return fmt.Sprint(n, n.Username, n.Password, n.TLS)
}

// Each setting that the migration guide gives for one of aioredlock is valid in a configuration.
func TestAioredlock_Settings(t *testing.T) {
	t.Parallel()
	for _, row := range pages.Rows(t, root, "aioredlock setting") {
		for _, setting := range pages.Spans(row[1]) {
			var cfg redlock.Config
			if err := json.Unmarshal([]byte("{"+setting+"}"), &cfg); err != nil {
				t.Errorf("%s: %v", setting, err)
			}
		}
	}
}

//go:build unix

package cli_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// List shows holders, says what it has left out or could not read, and prints no value.
func TestList_Holders(t *testing.T) {
	b := newBed(t, 3)
	b.run("redlock list --json", 0, `"locks": []`)
	for _, s := range b.servers {
		s.Client.Set(t.Context(), "cache\x1b[2J", "secret", time.Hour)
	}
	b.servers[2].Kill(t)
	owner := fmt.Sprintf(":%d", b.hold().cmd.Process.Pid)
	text := b.run("redlock list", 0, "job", "held", owner, "2/3", b.servers[2].Addr, "not shown: 1", "--all")
	if strings.Contains(text, "cache") {
		t.Errorf("another string is listed:\n%s", text)
	}
	text += b.run("redlock list --all", 0, `"cache\x1b[2J"`, "unknown", "job")
	encoded := b.run("redlock list --all --json", 0, `"name": "job"`, owner, `"nodes": 2`, `"failed_nodes"`)
	if !json.Valid([]byte(encoded)) {
		t.Errorf("invalid JSON: %s", encoded)
	}
	token := b.servers[0].Client.Get(t.Context(), "job").Val()
	if text += encoded; strings.Contains(text, "sec") || strings.Contains(text, token[:8]) {
		t.Errorf("the output contains a value:\n%s", text)
	}
	b.servers[1].Kill(t)
	b.run("redlock list jo", 69, "job", "unknown", "1/3", "no quorum")
	b.run("redlock list a b", 64)
}

// Marks neither look like locks nor bury them. A lock with a similar name or note is no mark.
func TestList_Marks(t *testing.T) {
	b := newBed(t, 3)
	for _, flags := range []string{"--every 1m", "--id 1", "--once 1h"} {
		b.run("redlock run "+flags+" backup -- true", 0)
	}
	for _, s := range b.servers {
		s.Client.Set(t.Context(), "gocron:started:job:backup", strings.Repeat("0", 32)+"@host:1", time.Hour)
	}
	b.start(`redlock run ci:run:7 -- sh -c 'echo ready; read line'`).expect("ready")
	b.write("noted.json", fmt.Sprintf(`{"nodes": %q, "owner": "web (mark)"}`, b.nodes))
	b.start(`redlock run --config noted.json gc -- sh -c 'echo ready; read line'`).expect("ready")
	text := b.run("redlock list", 0, "ci:run:7", "held", "gc", "held", "web (mark)", "not shown: 4", "--marks")
	if strings.Contains(text, "backup") {
		t.Errorf("a mark is listed:\n%s", text)
	}
	b.run("redlock list --json", 0, `"hidden_marks": 4`)
	if text := b.run("redlock list --marks backup", 0, "backup:period", "mark"); strings.Contains(text, "held") {
		t.Errorf("a mark looks like a lock:\n%s", text)
	}
}

// --marks lists the marks of gocronredlock once and in order, although their tokens look like other strings.
func TestList_GocronMarks(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock run --id 1 job -- true", 0)
	for key, value := range map[string]string{
		"gocron:started:a": "gocron instance 1 1 random", "gocron:started:b": strings.Repeat("0", 32) + "@host:1",
		"gocron:cache": "value",
	} {
		b.servers[0].Client.Set(t.Context(), key, value, time.Hour)
	}
	for prefix, want := range map[string][]string{
		"":                 {"gocron:started:a", "gocron:started:b", "job:run:1", "not shown: 1"},
		"gocron":           {"gocron:started:a", "gocron:started:b", "not shown: 1"},
		"gocron:started:a": {"gocron:started:a"},
		"gocron:c":         {"not shown: 1"},
	} {
		text := b.run("redlock list --marks "+prefix, 0, want...)
		require.Equal(t, "lines below the heading of\n"+text, strings.Count(text, "\n")-1, len(want))
	}
}

// JSON has no character that could control a terminal, and decodes to the original text.
func TestList_JSONEscapes(t *testing.T) {
	b := newBed(t, 1)
	const name = "é\x7f\u009b\u202e\u200b\U000e0041"
	b.servers[0].Client.Set(t.Context(), name, "value", time.Hour)
	text := b.run("redlock list --all --json", 0, `"é\u007f\u009b\u202e\u200b\udb40\udc41"`)
	var listing struct{ Locks []struct{ Name string } }
	if err := json.Unmarshal([]byte(text), &listing); err != nil || listing.Locks[0].Name != name {
		t.Errorf("listing = %q, %v; want the name %q", listing, err, name)
	}
}

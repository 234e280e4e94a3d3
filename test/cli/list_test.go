//go:build unix

package cli_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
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

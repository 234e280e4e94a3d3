//go:build unix

package cli_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// List shows holders, says what it has left out or could not read, and prints no value.
func TestList(t *testing.T) {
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

// Many other keys are read in batches and only counted, even under key_prefix. Those that the ACL hides are ignored.
func TestList_ManyKeys(t *testing.T) {
	const keys = 20000
	b := newBed(t, 0)
	s := b.add(servers.Options{})
	populate := `for i = 1, ARGV[1] do redis.call('SET', 'cache:' .. i, 'secret', 'EX', 3600) end return 1`
	if err := s.Client.Eval(t.Context(), populate, nil, keys).Err(); err != nil {
		t.Fatal(err)
	}
	s.Client.Set(t.Context(), "job", strings.Repeat("0", 32)+"@worker:1", 0)
	reads := func() int {
		n, err := strconv.Atoi(s.Client.InfoMap(t.Context(), "stats").Item("Stats", "total_reads_processed"))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := reads()
	b.run("redlock list", 0, "job", "worker", "forever", "1/1", "other strings")
	if n := reads() - before; n > keys/20 {
		t.Errorf("the server read %d times from its sockets for %d keys", n, keys)
	}
	b.write("shared.json", fmt.Sprintf(`{"key_prefix": "cache:", "nodes": %q}`, b.nodes))
	b.run("redlock list --config shared.json", 0, "other strings")

	s.Client.ACLSetUser(t.Context(), "locker", "on", "nopass", "~job*", "+@all")
	b.nodes = "redis://locker@" + s.Addr
	b.run("redlock list", 0, "job", "worker")
	s.Client.ACLSetUser(t.Context(), "locker", "-scan")
	b.run("redlock list", 78, "scan")
}

//go:build unix && full

package cli_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Many other keys are read in batches and only counted, even under key_prefix. Those that the ACL hides are ignored.
func TestList_ManyKeys(t *testing.T) {
	const keys = 20000
	b := newBed(t, 0)
	s := b.add(servers.Options{})
	populate := `for i = 1, ARGV[1] do redis.call('SET', 'cache:' .. i, 'secret', 'EX', 3600) end return 1`
	require.NoError(t, s.Client.Eval(t.Context(), populate, nil, keys).Err())
	s.Client.Set(t.Context(), "job", strings.Repeat("0", 32)+"@worker:1", 0)
	reads := func() int {
		n, err := strconv.Atoi(s.Client.InfoMap(t.Context(), "stats").Item("Stats", "total_reads_processed"))
		require.NoError(t, err)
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

// Without --marks, many marks are read once and only counted. The record of a release is not, and a lock with the name
// of a mark is listed.
func TestList_ManyMarks(t *testing.T) {
	const marks = 20000
	b := newBed(t, 0)
	s := b.add(servers.Options{})
	token := strings.Repeat("0", 32) + "@worker:1"
	populate := `for i = 1, ARGV[1] do redis.call('SET', 'job:run:' .. i, ARGV[2], 'EX', 3600) end return 1`
	require.NoError(t, s.Client.Eval(t.Context(), populate, nil, marks, token+" (mark)").Err())
	s.Client.Set(t.Context(), "job:run:gone:cleared:"+token[:16], token+" (mark)", 0)
	s.Client.Set(t.Context(), "job:run:lock", token, 0)
	for _, flags := range []string{"", "--all"} {
		require.NoError(t, s.Client.ConfigResetStat(t.Context()).Err())
		b.run("redlock list "+flags, 0, "job:run:lock", "worker", fmt.Sprint("not shown: ", marks, ";"))
		reads := s.Client.InfoMap(t.Context(), "commandstats").Item("Commandstats", "cmdstat_getrange")
		require.Equal(t, "the reads are "+reads, strings.HasPrefix(reads, fmt.Sprint("calls=", marks+4, ",")), true)
	}
}

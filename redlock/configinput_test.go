package redlock_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func requireConfigCause(t *testing.T, input string, err error, cause string) {
	t.Helper()
	_, ok := errors.AsType[*redlock.ConfigError](err)
	if !ok || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "hush") {
		t.Errorf("%.60q: got %v, want a *ConfigError with %q and no password", input, err, cause)
	}
}

// Text that would yield the wrong nodes is rejected with the cause.
func TestParseNodes_WrongQuorum(t *testing.T) {
	for cause, inputs := range map[string][]string{
		"a port is not": {
			"a 7001\nb 7002\nc 7003", "a.b\t7001", "a,7001\r\nb,7002", "a :7001", "a: 7001", "a : 7001",
			`["a","7001","b","7002"]`, "redis://a,26379,b,26379?master=m",
		},
		"list only": {
			"redis-cli -u redis://a", "cli -h a -a hush", "- a\n- b", "1. a\n2. b", "nodes: a", "nodes:\n a",
			"a, b and c", "REDIS_URL redis://a", "a,b,...",
		},
		"comments":    {"a # first", "// nodes\na", "```\na\n```"},
		"name beside": {"10.0.0.1 a\n10.0.0.2 b", "a redis://x, b redis://y"},
		"inside":      {"/run/my redis.sock", "redis://a ?db=1", "redis://:hush@ a"},
		"several nodes": {
			"redis://:hush@a;redis://:hush@b", `["redis://:hush@a,redis://:hush@b"]`,
			"redis://:hush@a:7001,:hush@b:7002", "/a.sock;/b.sock", "redis://a?master=m,b:7001",
		},
		"extra comma": {
			"redis://a:6379,,", "redis://a/1, ,", "redis://a,,redis://b", "redis://a?master=m,,", `["a",]`, "a,,", ",",
		},
		"duplicate key":        {`[{"host":"a","host":"b"}]`},
		"requires master_name": {"redis://a?addr=b:1&master=m"},
	} {
		for _, input := range inputs {
			_, err := redlock.ParseNodes(input)
			requireConfigCause(t, input, err, cause)
		}
	}
}

// Valid lists that resemble the rejected ones keep their length.
func TestParseNodes_Count(t *testing.T) {
	for input, want := range map[string]int{
		"a b:1 redis://c": 3, ":1 :2 :3": 3, "[::1]:1 [::1]:2": 2, "a b\nc d": 4, "/a.sock /b.sock": 2,
		"a?master=m b?master=n": 2, "redis://a, b, c?master_name=m": 1, `{"host":"a","host":"a"}`: 1,
		"redis://:" + strings.Repeat("@", 20000) + "a":                  1,
		strings.Repeat("'", 200000) + "a" + strings.Repeat("'", 200000): 1,
		strings.Repeat("a ", 1000):                                      1000,
	} {
		if nodes, err := redlock.ParseNodes(input); len(nodes) != want {
			t.Errorf("%.60q: got %d nodes, want %d; %v", input, len(nodes), want, err)
		}
	}
}

// One trailing comma changes nothing, and a password keeps its own.
func TestParseNodes_TrailingComma(t *testing.T) {
	for _, format := range []string{
		"redis://a:6379%s", "a,b %s\n", "redis://a/1,redis://b%s", "redis://a,b?master=m%s", "/a.sock%s",
		"redis+cluster://a,b%s", `["redis://a%s"]`,
	} {
		want, _ := redlock.ParseNodes(fmt.Sprintf(format, ""))
		got, err := redlock.ParseNodes(fmt.Sprintf(format, ","))
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%q: got %v, %v; want %v", format, got, err, want)
		}
	}
	if nodes, err := redlock.ParseNodes("redis://a?password=p,"); err != nil || nodes[0].Password != "p," {
		t.Errorf("the password lost its comma: %v", err)
	}
}

// A failover URI selects the same servers and credentials as in go-redis.
func TestParseNode_Failover(t *testing.T) {
	const uri = "rediss://su:sp@a:1/2?addr=b:2&master_name=m&username=u&password=p&addr=c:3"
	o, err := redis.ParseFailoverURL(uri)
	require.NoError(t, err)
	n, err := redlock.ParseNode(uri)
	got := fmt.Sprintln(n.Sentinels, n.Master, n.DB, n.SentinelUsername, n.SentinelPassword, n.Username, n.Password)
	want := fmt.Sprintln(o.SentinelAddrs, o.MasterName, o.DB,
		o.SentinelUsername, o.SentinelPassword, o.Username, o.Password)
	if got != want || !n.TLS || !n.SentinelTLS {
		t.Errorf("got %q, want %q with TLS; %v", got, want, err)
	}
}

// Invalid JSON is reported with its position and cause.
func TestConfig_InvalidJSON(t *testing.T) {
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

package redlock_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// Nodes, clients and URIs can be mixed in one list.
func TestParseNodes_MixedForms(t *testing.T) {
	t.Parallel()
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

// A failover URI selects the same servers and credentials as in go-redis.
func TestParseNodes_FailoverURI(t *testing.T) {
	t.Parallel()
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

// Every form of a cluster yields one node with its seeds, and survives encoding.
func TestParseNodes_Cluster(t *testing.T) {
	t.Parallel()
	for input, seeds := range map[string]string{
		"redis+cluster://a":                  "a:6379",
		"redis+cluster://a:1,[::1]:2/0":      "a:1 [::1]:2",
		"redis+cluster://a:1, b, c:3":        "a:1 b:6379 c:3",
		"rediss+cluster://a:1,b:2":           "a:1 b:2",
		"redis://a:1?cluster=true":           "a:1",
		"a:1,b:2?cluster=true":               "a:1 b:2",
		"redis://a?addr=b:2&max_redirects=5": "a:6379 b:2",
		`{"cluster":["a",["b",2]]}`:          "a:6379 b:2",
		`{"cluster":true,"host":"a:1"}`:      "a:1",
	} {
		want := redlock.Node{Cluster: strings.Fields(seeds), TLS: strings.HasPrefix(input, "rediss")}
		encoded, _ := json.Marshal(want)
		for _, text := range []string{input, string(encoded)} {
			nodes, err := redlock.ParseNodes(text)
			if !reflect.DeepEqual(nodes, []redlock.Node{want}) || want.String() != "cluster:"+want.Cluster[0] {
				t.Errorf("ParseNodes(%s) = %v, %v; want the seeds %s", text, nodes, err, seeds)
			}
		}
	}
}

// A wrapper hides neither a cluster client nor a Ring.
func TestParseNodes_WrappedClient(t *testing.T) {
	t.Parallel()
	type inner struct{ redis.UniversalClient }
	type outer struct{ *inner }
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer cluster.Close()
	ring := redis.NewRing(new(redis.RingOptions))
	defer ring.Close()
	cycle := new(inner)
	cycle.UniversalClient = cycle

	nodes, err := redlock.ParseNodes([]any{
		redlock.Node{Client: cluster, Replicas: 1, ConnectTimeout: time.Second}, outer{&inner{cluster}}, cycle,
	})
	if want := "[cluster:127.0.0.1:1 cluster:127.0.0.1:1 client]"; fmt.Sprint(nodes) != want {
		t.Errorf("ParseNodes = %v, %v; want %s", nodes, err, want)
	}
	for _, client := range []any{ring, inner{ring}, &outer{&inner{inner{ring}}}} {
		_, err := redlock.ParseNodes(client)
		requireConfigCause(t, fmt.Sprintf("%T", client), err, "a Ring client")
	}
}

// Text that would yield the wrong nodes is rejected with the cause.
func TestParseNodes_WrongQuorum(t *testing.T) {
	t.Parallel()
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
	t.Parallel()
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
	t.Parallel()
	for _, format := range []string{
		"redis://a:6379%s", "a,b %s\n", "redis://a/1,redis://b%s", "redis://a,b?master=m%s", "/a.sock%s",
		"redis+cluster://a,b%s", `["redis://a%s"]`,
	} {
		want, _ := redlock.ParseNodes(fmt.Sprintf(format, ""))
		got, err := redlock.ParseNodes(fmt.Sprintf(format, ","))
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("ParseNodes(%q) = %v, %v; want %v", format, got, err, want)
		}
	}
	if nodes, err := redlock.ParseNodes("redis://a?password=p,"); err != nil || nodes[0].Password != "p," {
		t.Errorf("the password lost its comma: %v", err)
	}
}

// Quotes and brackets change neither the nodes nor their number.
func TestParseNodes_Punctuation(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]string{
		{"a:1", "b:2"}, {"redis://a:1", "redis://b:2"}, {"redis://:p@a/1", "rediss://u:p@b"}, {"[::1]:1", "[::2]"},
		{"10.0.0.1", "b"}, {"/a.sock", "/b.sock"}, {"redis+sentinel://a,b/m", "redis+cluster://c,d"},
	} {
		want, err := redlock.ParseNodes(pair)
		require.NoError(t, err)
		for _, format := range []string{
			`"%s", "%s"`, `"%s","%s"`, `'%s' '%s'`, `"%s", '%s',`, "\"%s\"\r\n\"%s\"\r\n", `"%s", %s`, `%s, "%s"`,
			`'"%s", "%s"'`, `""%s", "%s""`, `"%s, %s"`, `"%s,%s",`, `[%s, %s]`, `[%s,%s]`, `[ %s %s ]`, `"[%s, %s]"`,
			`['%s', '%s']`, `"['%s','%s']"`, `["%s", %s]`, `["%s" "%s"]`, `("%s" "%s")`, "[\n  %s,\n  %s\n]\n",
		} {
			text := fmt.Sprintf(format, pair[0], pair[1])
			if got, err := redlock.ParseNodes(text); !reflect.DeepEqual(got, want) {
				t.Errorf("ParseNodes(%s) = %v, %v; want %v", text, got, err, want)
			}
		}
	}
}

// A list that is not certain is rejected with the form to use.
func TestParseNodes_ListForm(t *testing.T) {
	t.Parallel()
	for cause, inputs := range map[string][]string{
		"write a list as": {
			"[a:1, b:2", `"a:1, b:2`, `"a:1", "b:2`, "“a:1”, “b:2”", `[\"a:1\", \"b:2\"]`, "{a:1, b:2}", "[[a, 1], [b, 2]]",
			"[{host: a, password: hush}]", "[('a', 1)]", "[a:1], [b:2]", "a:1, b:2]", `a:1, b:2"`, "`a:1`",
			`"redis://:hush@a";"u:hush@b"`, `"redis://:hush@a",b,"u:hush@c"`, "{u:hush@a}",
		},
		"several nodes": {"a:1;b:2", "redis://a:1;b:2", `"a:1";"b:2"`},
		"a port is not": {"[a, 6379]", `"a", "6379"`},
		"empty":         {"[]", "[ ]", `"a", "", "b"`, "[a,,b]", `"a",,"b"`},
	} {
		for _, input := range inputs {
			_, err := redlock.ParseNodes(input)
			requireConfigCause(t, input, err, cause)
		}
	}
}

// A URI with a Sentinel scheme is one node, the same as with a master parameter.
func TestParseNodes_SentinelScheme(t *testing.T) {
	t.Parallel()
	for text, same := range map[string]string{
		"redis+sentinel://h/m":                                 "redis://h:26379?master=m",
		"REDIS+SENTINEL://u:p@a:1,b/m/2/":                      "redis://u:p@a:1,b:26379/2?master=m",
		"redis+sentinel://a:1, [::1]:2, c/m":                   "redis://a:1,[::1]:2,c?master=m",
		"redis+sentinel://:p/w#@h/my%2Fm?sentinel_password=sp": "redis://:p%2Fw%23@h?master=my/m&sentinel_password=sp",
		"redis+sentinel://h/2?master=m":                        "redis://h/2?master=m",
		"rediss+sentinel://h/m":                                "rediss://h?master=m&sentinel_tls=true",
		"rediss+sentinel://h/m?sentinel_tls=false":             "rediss://h?master=m&sentinel_tls=false",
		"redis-sentinel://:p@a,b/2#m":                          "redis://:p@a,b/2?master=m",
		"rediss-sentinel://a,b?sentinelMasterId=m":             "rediss://a,b?master=m&sentinel_tls=true",
	} {
		want, _ := redlock.ParseNode(same)
		if got, err := redlock.ParseNodes(text); err != nil || !reflect.DeepEqual(got, []redlock.Node{want}) {
			t.Errorf("ParseNodes(%s) = %v, %v; want the node of %s", text, got, err, same)
		}
	}
}

// A Sentinel URI whose meaning is not certain is rejected with the form to use.
func TestParseNodes_SentinelForm(t *testing.T) {
	t.Parallel()
	for cause, inputs := range map[string][]string{
		"use redis+sentinel://": {
			"sentinel://:hush@a:26379/0;sentinel://:hush@b:26379/0", "sentinel://a/m", "redis+sentinel://:hush@a,b",
			"redis+sentinel://a/0", "redis+sentinel://a/0/m", "redis+sentinel://a/m,b", "redis+sentinel://a/m, b:1",
			"redis+sentinel://:hush@a?master_name=m", "redis-sentinel://a?sentinelMasterId=m,b",
		},
		":password@":     {"redis-sentinel://hush@a#m"},
		"more than once": {"redis+sentinel://a/m?master=n", "redis+sentinel://a/m#n"},
		"percent-encode": {"redis+sentinel://u:12/hush@a", "redis-sentinel://u:12#hush@a"},
		"several nodes":  {"redis+sentinel://:hush@a/m;redis+sentinel://:hush@b/n"},
	} {
		for _, input := range inputs {
			_, err := redlock.ParseNodes(input)
			requireConfigCause(t, input, err, cause)
		}
	}
}

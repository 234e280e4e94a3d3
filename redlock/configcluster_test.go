package redlock_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

// Every form of a cluster yields one node with its seeds, and survives encoding.
func TestParseNodes_Cluster(t *testing.T) {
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
				t.Errorf("%s: got %v, %v; want the seeds %s", text, nodes, err, seeds)
			}
		}
	}
}

// Settings that cannot work on a cluster are rejected with the reason.
func TestNew_InvalidCluster(t *testing.T) {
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

// A wrapper hides neither a cluster client nor a Ring.
func TestParseNodes_WrappedClient(t *testing.T) {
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
		t.Errorf("got %v, %v; want %s", nodes, err, want)
	}
	for _, client := range []any{ring, inner{ring}, &outer{&inner{inner{ring}}}} {
		_, err := redlock.ParseNodes(client)
		requireConfigCause(t, fmt.Sprintf("%T", client), err, "a Ring client")
	}
}

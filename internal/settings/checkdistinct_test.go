package settings

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Two nodes are rejected if and only if their settings show that they are the same server.
func TestCheckDistinct(t *testing.T) {
	type byValue struct {
		redis.UniversalClient
		_ []int // makes it not comparable
	}
	one, other := client(t, redis.Options{}), client(t, redis.Options{})
	sentinels := func(master string, addresses ...string) Node { return Node{Master: master, Sentinels: addresses} }
	for _, c := range []struct {
		a, b Node
		same bool
	}{
		{Node{Host: "h", DB: 1}, Node{Host: "h", Port: 6379}, true},
		{Node{Host: "h", Port: 1}, Node{Host: "h", Port: 2}, false},
		{Node{Host: "Redis.Internal"}, Node{Host: "redis.internal."}, true},
		{Node{Host: "::1"}, Node{Host: "0:0:0:0:0:0:0:1"}, true},
		{Node{Host: "fe80::1%eth0"}, Node{Host: "fe80::1%eth1"}, false},
		{Node{Host: "10.0.0.1"}, Node{Host: "::ffff:10.0.0.1"}, true},
		{Node{Socket: "/a/b"}, Node{Socket: "/a//b", DB: 1}, true},
		{Node{Socket: "/a"}, Node{Socket: "/b"}, false},
		{sentinels("m", "a", "b:1"), sentinels("m", "c", "A:26379"), true},
		{sentinels("m", "a"), sentinels("n", "a"), false},
		{sentinels("m", "a"), sentinels("m", "b"), false},
		{Node{Client: one}, Node{Client: one}, true},
		{Node{Client: one}, Node{Client: other}, false},
		{Node{Client: byValue{UniversalClient: one}}, Node{Client: byValue{UniversalClient: one}}, false},
	} {
		nodes, err := ParseNodes([]Node{c.a, c.b})
		require.NoError(t, err)
		if err := CheckDistinct(nodes); (err != nil) != c.same {
			t.Errorf("CheckDistinct(%s, %s) = %v, want an error: %v", c.a.Name(), c.b.Name(), err, c.same)
		}
	}
}

package settings

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Every supported form of a URI, an address, a pair and a mapping is parsed. The errors for invalid input
// are in redlock/testdata/errors.golden.
func TestParseNode_Forms(t *testing.T) {
	for text, want := range map[string]Node{
		"REDIS://h/":                             {Host: "h", Port: 6379},
		"redis://h/2":                            {Host: "h", Port: 6379, DB: 2},
		"redis://[::1]:7000?db=2":                {Host: "::1", Port: 7000, DB: 2},
		"redis://[fe80::1%25eth0]":               {Host: "fe80::1%eth0", Port: 6379},
		"rediss://redis_1.internal.:7?ssl=true":  {Host: "redis_1.internal.", Port: 7, TLS: true},
		"redis://h?tls=1":                        {Host: "h", Port: 6379, TLS: true},
		"redis://user:@h?ssl=False":              {Host: "h", Port: 6379, Username: "user"},
		"redis://:a+b:c@d,e@h":                   {Host: "h", Port: 6379, Password: "a+b:c@d,e"},
		"redis://us%40er:p%2Fw%3A%40%25@h":       {Host: "h", Port: 6379, Username: "us@er", Password: "p/w:@%"},
		"redis://user@h?password=p%26w@":         {Host: "h", Port: 6379, Username: "user", Password: "p&w@"},
		"redis://h?timeout=0.5&client_name=x":    {Host: "h", Port: 6379, ConnectTimeout: time.Second / 2, ClientName: "x"},
		"redis://h?dial_timeout=5ms&pool_size=9": {Host: "h", Port: 6379, ConnectTimeout: 5 * time.Millisecond},
		"redis://h?minsize=1&maxsize=10&encoding=utf-8&max_retries=-1&read_timeout=-1&pool_timeout=1m&pool_fifo=true": {
			Host: "h", Port: 6379,
		},
		"unix://u:pw@/run/my%20redis.sock?db=3": {Socket: "/run/my redis.sock", DB: 3, Username: "u", Password: "pw"},
		"/tmp/my redis%20.sock":                 {Socket: "/tmp/my redis%20.sock"},
		"unix:/tmp/redis.sock":                  {Socket: "/tmp/redis.sock"},

		// Hosts and users that resemble a scheme.
		"rediss:6379":             {Host: "rediss", Port: 6379},
		"rediss:7/1?password=p@w": {Host: "rediss", Port: 7, DB: 1, Password: "p@w"},
		"redis:pw@h":              {Host: "h", Port: 6379, Username: "redis", Password: "pw"},
		"redisson:pw@h":           {Host: "h", Port: 6379, Username: "redisson", Password: "pw"},
		"rediss-app:pw@h":         {Host: "h", Port: 6379, Username: "rediss-app", Password: "pw"},
		"redis://rediss:pw@h":     {Host: "h", Port: 6379, Username: "rediss", Password: "pw"},

		// As people write them.
		"valkey://h":               {Host: "h", Port: 6379},
		"valkeys://h":              {Host: "h", Port: 6379, TLS: true},
		"tcp://10.0.0.1:6379":      {Host: "10.0.0.1", Port: 6379},
		"redis":                    {Host: "redis", Port: 6379},
		"u:pw@h:7":                 {Host: "h", Port: 7, Username: "u", Password: "pw"},
		"\ufeff 'redis://h'\r\n":   {Host: "h", Port: 6379},
		"redis://:from-a-file\n@h": {Host: "h", Port: 6379, Password: "from-a-file"},
		"redis://:p/w#?x=1&@+%@h/1?client_name=x": {
			Host: "h", Port: 6379, DB: 1, Password: "p/w#?x=1&@+%", ClientName: "x",
		},
		"redis://h?password=a+b%2B":             {Host: "h", Port: 6379, Password: "a+b+"},
		"redis://h?Password=a+b":                {Host: "h", Port: 6379, Password: "a+b"},
		"unix://:p/w@/s":                        {Socket: "/s", Password: "p/w"},
		"redis://h?ssl=yes&MaxSize=7":           {Host: "h", Port: 6379, TLS: true},
		"redis://[fe80::1%eth0]":                {Host: "fe80::1%eth0", Port: 6379},
		`{"port": "7", "tls": "no", "db": "1"}`: {Host: "localhost", Port: 7, DB: 1, ImplicitHost: true},
		`{"host": "\"h:7\"", "Password": "pw\r\n", "timeout": "1 m"}`: {
			Host: "h", Port: 7, Password: "pw", ConnectTimeout: time.Minute,
		},
		`{"host": "[::1]"}`:         {Host: "::1", Port: 6379},
		"redis:6379":                {Host: "redis", Port: 6379},
		"[fe80::1%eth0]:6379":       {Host: "fe80::1%eth0", Port: 6379},
		`["::1", 7.0]`:              {Host: "::1", Port: 7},
		`{"socket": "/s", "db": 1}`: {Socket: "/s", DB: 1},
		`{"host": "h", "port": 7, "db": 2, "username": "u", "password": "pw", "ssl": true, "timeout": 1.5,
			"minsize": 1, "maxsize": 10, "encoding": "utf-8", "replicas": 2, "client_name": "billing"}`: {
			Host: "h", Port: 7, DB: 2, Username: "u", Password: "pw", TLS: true, ConnectTimeout: 1500 * time.Millisecond,
			Replicas: 2, ClientName: "billing",
		},
		`{"host": "h", "port": null, "password": null, "ssl": null, "tls": false, "timeout": null, "sentinels": null}`: {
			Host: "h", Port: 6379,
		},
		"redis://h?master=m":                            {Master: "m", Sentinels: []string{"h:26379"}},
		"redis://a,b:2,[::1]:3?master=m":                {Master: "m", Sentinels: []string{"a:26379", "b:2", "[::1]:3"}},
		`{"sentinels": [["h", 1], "i"], "master": "m"}`: {Master: "m", Sentinels: []string{"h:1", "i:26379"}},
		`{"sentinels": ["::1", 5], "master": "m"}`:      {Master: "m", Sentinels: []string{"[::1]:5"}},
		`{"host": "::1", "master": "m"}`:                {Master: "m", Sentinels: []string{"[::1]:26379"}},
		`{"host": "h:7", "master": "m"}`:                {Master: "m", Sentinels: []string{"h:7"}},
		"redis://h?master=m&sentinel_tls=1&tls_server_name=x": {
			Master: "m", Sentinels: []string{"h:26379"}, SentinelTLS: true, ServerName: "x",
		},
		"rediss://u:pw@a,b/5?master=m&sentinel_username=su&sentinel_password=sp&sentinel_tls=1&replicas=2": {
			Sentinels: []string{"a:26379", "b:26379"}, Master: "m", Username: "u", Password: "pw", DB: 5, TLS: true,
			SentinelUsername: "su", SentinelPassword: "sp", SentinelTLS: true, Replicas: 2,
		},
	} {
		var given any = text
		if strings.Contains(text, `"`) {
			given, _ = Decode(func(to any) error { return json.Unmarshal([]byte(text), to) }, "")
		}
		if n, err := ParseNode(given, "node"); err != nil || !reflect.DeepEqual(n, want) {
			t.Errorf("ParseNode(%q) = %+v, %v; want %+v", text, n, err, want)
		}
	}
}

// Every URI that go-redis accepts is accepted, and has the same meaning.
func TestParseNode_GoRedisURI(t *testing.T) {
	accepted := 0
	for _, scheme := range []string{"redis://", "rediss://"} {
		for _, user := range []string{"", "u@", ":pw@", "u:p%2Fw@", "u:a:b+@"} {
			for _, host := range []string{"", "h", "h:7", "h:", ":7", "[::1]", "[::1]:7"} {
				for _, path := range []string{"", "/", "/3", "//3/", "/x"} {
					for _, query := range []string{
						"", "?", "?&", "?max_retries=", "?read_timeout=&pool_size=3", "?dial_timeout=-1", "?dial_timeout=3",
						"?dial_timeout=", "?skip_verify=true", "?client_name=x&protocol=3", "?pool_fifo=1&min_idle_conns=x",
					} {
						uri := scheme + user + host + path + query
						want, err := redis.ParseURL(uri)
						if err != nil {
							continue
						}
						accepted++
						n, err := ParseNode(uri, "")
						_, address, _ := n.Place()
						config := n.TLSFor("h")
						if err != nil || address != want.Addr || n.DB != want.DB || n.Username != want.Username ||
							n.Password != want.Password || n.ClientName != want.ClientName ||
							n.ConnectTimeout != max(0, want.DialTimeout) || (config == nil) != (want.TLSConfig == nil) ||
							config != nil && config.InsecureSkipVerify != want.TLSConfig.InsecureSkipVerify {
							t.Errorf("ParseNode(%q) = %+v, %v; want %+v", uri, n, err, want)
						}
					}
				}
			}
		}
	}
	if accepted < 1000 {
		t.Errorf("go-redis accepted %d URIs, want at least 1000", accepted)
	}
}

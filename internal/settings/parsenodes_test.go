package settings

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func names(nodes []Node) string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.Name())
	}
	return strings.Join(list, " ")
}

// client makes a client that connects to nothing.
func client(t *testing.T, opts redis.Options) *redis.Client {
	client := redis.NewClient(&opts)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// A list of nodes can be a slice, an array, a map, a client, JSON or a delimited string.
func TestParseNodes_Forms(t *testing.T) {
	type uri string
	tcp, unix := client(t, redis.Options{Addr: "c:1", DB: 2}), client(t, redis.Options{Network: "unix", Addr: "/s"})
	leaky := client(t, redis.Options{Addr: "redis://u:secret99@h:6379?password=secret99"})
	for want, given := range map[string]any{
		"b:6379 b:2":        []string{"redis://b", "b:2"},
		"c:1/2":             tcp,
		"c:1/2 unix:/s":     []*redis.Client{tcp, unix},
		"h:6379 client":     []redis.UniversalClient{leaky, struct{ redis.UniversalClient }{tcp}},
		"unix:/s d:6379":    []any{unix, uri("redis://d")},
		"e:7 unix:/e":       []any{[]any{"e", uint64(7)}, "/e"},
		"f:6379/1":          map[any]any{"host": "f", "db": int8(1)},
		"g:8 sentinel:m":    json.RawMessage(`[["g", 8], {"sentinels": ["g"], "master": "m"}]`),
		"j:9":               []map[string]any{{"host": "j", "port": json.Number("9.0"), "timeout": time.Minute}},
		"k:6379/3 [::1]:80": [2]any{uri("redis://k/3"), [2]any{"::1", 80}},

		// The form of an environment variable.
		"a:6379":                        "  redis://a\n",
		"a:6379 b:6379 c:6379":          "redis://a, redis://b , redis://c",
		"a:6379 b:6379 d:6379":          "a:6379,b:6379 d:6379",
		"a:6379 unix:/b unix:/c d:6379": "redis://a,/b,unix:///c,rediss://d",
		"d:6379 sentinel:m unix:/b":     "redis://:x,y@d,redis://a,b:1?master=m\tunix:/b",
		"sentinel:m c:6379":             "redis://a, b:1 , c:2?master=m, redis://c",
		"e:6379":                        "redis://u:1,ssl=x@e",
		"a:6379 b:7":                    `"redis://a, redis://b:7"`,
		"a:6379 b:7 c:6379":             `["redis://a", ["b", 7], {"host": "c"}]`,
		"[::1]:6379 a:6379":             "[::1]:6379,a",
	} {
		if nodes, err := ParseNodes(given); err != nil || names(nodes) != want {
			t.Errorf("ParseNodes(%v) = %s, %v; want %s", given, names(nodes), err, want)
		}
	}
}

// An error names the cause of a common mistake without quoting the input.
func TestParseNodes_ErrorCause(t *testing.T) {
	for input, cause := range map[string]string{
		"REDIS_URL=redis://:s3cret@h":          "remove the variable name",
		"s3cret=redis://h":                     "remove the variable name",
		`["redis://:s3cret@h"`:                 "missing bracket or quote",
		"redis-cli --tls -u redis://:s3cret@h": "rediss://",
		"s3cret://h":                           "unsupported URI scheme",
		"redis://u:s3cret:1":                   "misplaced colon",
		"redis://$s3cret":                      "only letters",
		`{"host": "h:s3cret"}`:                 "port must be a number",
		`{"host": "redis://:s3cret@h"}`:        "URI is not allowed",
	} {
		requireCause(t, input, cause)
	}
}

// requireCause requires that ParseNodes refuses input, with an error that has the cause but not the password.
func requireCause(t *testing.T, input any, cause string) {
	t.Helper()
	_, err := ParseNodes(input)
	if err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "s3cret") {
		t.Fatalf("%v: got %v, want %q and no secret", input, err, cause)
	}
}

// A mistyped scheme that means TLS never yields a node without it, whether it stands alone or in a list.
func TestParseNodes_MistypedTLSScheme(t *testing.T) {
	for _, scheme := range []string{
		"rediss", "REDISS", "valkeys", "rediss+cluster", "valkeys+cluster", "rediss+sentinel", "valkeys-sentinel",
	} {
		for _, separator := range []string{":/", "//", ":", "/", ";//", `:\\`} {
			for _, rest := range []string{":s3cret@h", "u:s3cret@h:6380", ":s3cret@h?master_name=m"} {
				for _, first := range []string{"", "redis://a,", "redis+cluster://a "} {
					requireCause(t, first+scheme+separator+rest, `followed by "://"`)
				}
			}
		}
	}
}

// An unknown parameter after a password may be the rest of that password, so the error has both causes, but no name.
func TestParseNodes_UnknownAfterPassword(t *testing.T) {
	for _, input := range []string{
		"redis://h?password=abc&s3cret=yes", "redis://h?master=m&sentinel_password=abc&db=1&s3cret",
	} {
		requireCause(t, input, "percent-encode the password")
		requireCause(t, input, "unknown parameter after the password")
	}
}

// A misplaced password does not become a part of a socket's name. A path can still contain @, & and a colon.
func TestParseNodes_PasswordInSocket(t *testing.T) {
	for input, cause := range map[string]string{
		"unix:///r.sock&password=s3cret":           "password parameter",
		"unix:///r.sock&db=1&Password=s3cret":      "password parameter",
		`{"socket": "/r.sock;password=s3cret"}`:    "password parameter",
		"unix:/:s3cret@/run/r.sock":                "starts with a password",
		"redis://default:5,/s3cret@h:6379":         "percent-encode",
		"redis://default:5,/x/s3cret@[::1]:6379/2": "percent-encode",
		"redis://default:5,/s3cret@h.example.net":  "percent-encode",
		"redis://default:5 /s3cret@h/2":            "percent-encode",
	} {
		requireCause(t, input, cause)
	}
	// One slash too many becomes a part of the user name, which the server rejects.
	if nodes, err := ParseNodes("unix:///u:s3cret@/r.sock"); err != nil || names(nodes) != "unix:/r.sock" {
		t.Errorf("ParseNodes = %s, %v; want a name without the password", names(nodes), err)
	}
	for _, path := range []string{
		"/run/redis@2.sock", "/redis@2.sock", "/redis@2.socket", "/run/redis@main", "/run/redis@h:6379.sock",
		"/home/a@example.net/R&D/socket",
	} {
		for _, input := range []string{"redis://a," + path, "redis://a,unix://" + path} {
			if nodes, err := ParseNodes(input); err != nil || names(nodes) != "a:6379 unix:"+path {
				t.Errorf("ParseNodes(%q) = %s, %v; want the socket %s", input, names(nodes), err, path)
			}
		}
	}
}

// A .NET connection string is refused with the URI that it stands for, wherever it is written.
func TestParseNodes_ConnectionString(t *testing.T) {
	const azure = "a.example.net:6380,password=s3cret/+x=,ssl=True,abortConnect=False"
	for _, c := range []struct {
		input   any
		address string
	}{
		{azure, "a.example.net:6380"},
		{`"` + azure + `"`, "a.example.net:6380"},
		{"rediss://" + azure, "a.example.net:6380"},
		{[]string{"b:1", azure}, "a.example.net:6380"},
		{map[string]any{"host": azure}, "a.example.net:6380"},
		{"a:10000, abortConnect=false, ssl=true, Password=s3cret", "a:10000"},
		{"a:1,password=s3cret@b", "HOST:PORT"},
		{"s3cret:1,user=x@b", "HOST:PORT"},
		{"a,user=u,password=s3cret", "HOST:PORT"},
		{"password=s3cret,a:1", "HOST:PORT"},
		{"redis://b " + azure, "HOST:PORT"},
	} {
		requireCause(t, c.input, "rediss://:PASSWORD@"+c.address)
	}
}

package settings

import (
	"encoding/json"
	"errors"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

// No input causes a panic, every error is an *Error, no password is revealed, and the name of an accepted
// node parses to the same address.
func FuzzParseNode(f *testing.F) {
	for _, text := range []string{
		"redis://localhost:6379/2", "rediss://us3rname:passw0rd@h?ssl_cert_reqs=CERT_NONE", "unix://:passw0rd@/run/s?db=1",
		"redis://:passw0rd@a:26379,b,[::1]:1/5?master=leader&sentinel_password=s3ntinelpw&sentinel_tls=true",
		"rediss+sentinel://:passw0rd@a:1,b/leader/2?dial_timeout=1d", "redis-sentinel://us3rname:passw0rd@a/2#leader",
		"rediss+cluster://:passw0rd@a:7000,b?addr=c:1&cluster=true",
		"/tmp/redis.sock", "localhost:6379", "[fe80::1%eth0]:6379", "redis://h?password=passw0rd&timeout=1.5&dial_timeout=5s",
		"redis://h?pool_size=9&skip_verify=true", "redis://h?minsize=1&maxsize=2&encoding=utf-8&replicas=1&client_name=x",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := ParseNode(text, "node")
		checkParsed(t, text, []Node{n}, err)
	})
}

// The guarantees of FuzzParseNode also hold for lists and mappings.
func FuzzParseNodes(f *testing.F) {
	for _, text := range []string{
		`"redis://:passw0rd@a,redis://b"`, `["redis://a", ["b", 6379], {"host": "c"}, "/d"]`, `"a:1,b:2 /c"`, `[[["h", 1]]]`,
		`[{"host": "h", "port": 1, "db": 2, "username": "us3rname", "password": "passw0rd", "ssl": true, "timeout": 1.5}]`,
		`"['redis://:passw0rd@a', [::1]:2]"`, `"'a:1', 'b:2'"`,
		`[{"sentinels": [["h", 26379], "h:26379"], "master": "m", "sentinel_password": "s3ntinelpw"}]`,
		`[{"host": "h", "ssl": true, "ssl_cert_reqs": "CERT_NONE", "ssl_ca_certs": "/", "ssl_certfile": "x"}]`,
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		nodes, err := ParseNodes(json.RawMessage(text))
		checkParsed(t, text, nodes, err)
	})
}

func checkParsed(t *testing.T, text string, nodes []Node, err error) {
	t.Helper()
	if _, ok := errors.AsType[*Error](err); err != nil && !ok {
		t.Fatalf("%T is no *Error: %v", err, err)
	}
	output := names(nodes)
	if err != nil {
		output = err.Error()
	}
	for _, secret := range possibleSecrets(text) {
		if strings.Contains(output, secret) {
			t.Errorf("%q shows %q", output, secret)
		}
	}
	for _, n := range nodes {
		if err == nil && len(n.Sentinels) == 0 && len(n.Cluster) == 0 {
			checkName(t, n)
		}
	}
}

// possibleSecrets returns the words that may belong to a password, even in invalid input: in a URI, from
// the first colon to the last @, and all that follows the key; in a mapping, the value. It omits words
// that also occur elsewhere.
func possibleSecrets(text string) (words []string) {
	if strings.HasPrefix(strings.TrimPrefix(text, "unix:"), "/") && !strings.Contains(text, "?") {
		return nil // a path, whatever words it has
	}
	text = socketAfterUserinfo.ReplaceAllString(text, "$1") // an @ in that path does not end a password
	unescaped, _ := url.QueryUnescape(text)
	for _, place := range passwordPlaces.FindAllString(text, -1) {
		for _, word := range longWord.FindAllString(place, -1) {
			if strings.ContainsAny(word, "0123456789") && strings.Trim(word, "0123456789") != "" &&
				strings.Count(text, word) == 1 && strings.Count(unescaped, word) <= 1 {
				words = append(words, word)
			}
		}
	}
	return words
}

var (
	passwordPlaces = regexp.MustCompile(`(?s)://[^:"/]*:[^"]*@|[?&_]password=[^"]*|password" *: *"(?:[^"\\]|\\.)*"`)
	longWord       = regexp.MustCompile(`[0-9A-Za-z]{6,}`)

	socketAfterUserinfo = regexp.MustCompile(`(?i)^(unix://.*@)/[^?]*`)
)

// checkName checks that the node's name parses to its address.
func checkName(t *testing.T, n Node) {
	t.Helper()
	name := n.Name()
	if n.DB != 0 && n.Socket == "" { // only a URI has a database; it writes a zone's % as %25
		name = "redis://" + strings.ReplaceAll(name, "%", "%25")
	}
	again, err := ParseNode(name, "node")
	if err != nil || again.Host != n.Host || again.Port != n.Port || again.Socket != n.Socket {
		t.Errorf("the name %q leads to %v, not to %v; %v", name, again, n, err)
	}
}

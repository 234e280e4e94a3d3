package redlock_test

import (
	"fmt"
	"math"
	"net/url"
	"reflect"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// durationReaders are the places that take a duration.
var durationReaders = map[string]func(string) (time.Duration, error){
	"ParseDuration": redlock.ParseDuration,
	"file": func(text string) (time.Duration, error) {
		var cfg redlock.Config
		err := cfg.UnmarshalJSON(fmt.Appendf(nil, `{"ttl": %q}`, text))
		return cfg.TTL, err
	},
	"timeout":      durationParameter("timeout"),
	"dial_timeout": durationParameter("dial_timeout"),
}

func durationParameter(key string) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		n, err := redlock.ParseNode("redis://h?" + key + "=" + url.QueryEscape(text))
		return n.ConnectTimeout, err
	}
}

// A duration means the same everywhere.
func TestParseDuration(t *testing.T) {
	for want, texts := range map[time.Duration][]string{
		time.Microsecond:       {"1us", "1µs", "1μs", "1000ns"},
		500 * time.Millisecond: {"0.5", ".5", "+.5s", "500ms", "500MS", "500 milliseconds"},
		30 * time.Second:       {"30", "30.", "30S", " 30 sec ", "'30s'", "30\u00a0Seconds", "15s15s"},
		5 * time.Minute:        {"5min", "5 MINS", "4M60S"},
		90 * time.Minute:       {"1h30m", "1h 30m", "1H30M", "1.5hr", "1 hour 30 minutes"},
		36 * time.Hour:         {"1.5d", "1D 12H", "1 day 12 hours"},
		7 * 24 * time.Hour:     {"1w", "7 days"},
		math.MaxInt64:          {time.Duration(math.MaxInt64).String()},
	} {
		for _, text := range texts {
			for name, read := range durationReaders {
				if got, err := read(text); got != want || err != nil {
					t.Errorf("%s: %q is %v, %v; want %v", name, text, got, err, want)
				}
			}
		}
	}
}

// Ambiguous text is rejected everywhere, with the cause.
func TestParseDuration_Invalid(t *testing.T) {
	for cause, texts := range map[string][]string{
		"no unit":        {"1 5s", "1m30", "1 000ms", "1.5.5s", "1 5"},
		"months":         {"1M", "1M 2d", "1mo", "2 years"},
		"comma":          {"1,5s", "1,000ms"},
		"colon":          {"1:30"},
		"unknown unit":   {"5hush", "1e3s"},
		"out of range":   {"99999999999s", "106752d", "15251w", "15000w 15000w", "9223372036854775807ns1ns"},
		"not a duration": {"NaN", "Inf", "s", "1 m s", "1h-5m", "--5s", "hush"},
	} {
		for _, text := range texts {
			for name, read := range durationReaders {
				_, err := read(text)
				requireConfigCause(t, name+": "+text, err, cause)
			}
		}
	}
}

// Quotes and brackets change neither the nodes nor their number.
func TestParseNodes_Punctuation(t *testing.T) {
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
				t.Errorf("%s: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
}

// A list that is not certain is rejected with the form to use.
func TestParseNodes_ListForm(t *testing.T) {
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
	for text, same := range map[string]string{
		"redis+sentinel://h/m":                                 "redis://h:26379?master=m",
		"REDIS+SENTINEL://u:p@a:1,b/m/2/":                      "redis://u:p@a:1,b:26379/2?master=m",
		"redis+sentinel://a:1, [::1]:2, c/m":                   "redis://a:1,[::1]:2,c?master=m",
		"redis+sentinel://:p/w#@h/my%2Fm?sentinel_password=sp": "redis://:p%2Fw%23@h?master=my/m&sentinel_password=sp",
		"redis+sentinel://h/2?master=m":                        "redis://h/2?master=m",
		"rediss+sentinel://h/m":                                "rediss://h?master=m&sentinel_tls=true",
		"rediss+sentinel://h/m?sentinel_tls=false":             "rediss://h?master=m",
		"redis-sentinel://:p@a,b/2#m":                          "redis://:p@a,b/2?master=m",
		"rediss-sentinel://a,b?sentinelMasterId=m":             "rediss://a,b?master=m&sentinel_tls=true",
	} {
		want, _ := redlock.ParseNode(same)
		if got, err := redlock.ParseNodes(text); err != nil || !reflect.DeepEqual(got, []redlock.Node{want}) {
			t.Errorf("%s: got %v, %v; want the node of %s", text, got, err, same)
		}
	}
}

// A Sentinel URI whose meaning is not certain is rejected with the form to use.
func TestParseNodes_SentinelForm(t *testing.T) {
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

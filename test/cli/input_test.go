//go:build unix

package cli_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Bad arguments have status 64 and a message without passwords.
func TestInput_Usage(t *testing.T) {
	b := newBed(t, 1)
	for args, message := range map[string]string{
		"inspct job":                      "Did you mean",
		"inspect":                         "NAME",
		"run job":                         "NAME -- COMMAND",
		"run job --":                      "NAME -- COMMAND",
		"run '' -- true":                  "NAME -- COMMAND",
		"run -w soon job -- true":         "seconds or a duration",
		"run -E 256 job -- true":          "between 0 and 255",
		"run -E 0x10 job -- true":         "between 0 and 255",
		"run --ttl 0 job -- true":         "positive",
		"run --once 1h --id 1 job true":   "cannot be combined",
		"run --id '' job true":            "must not be empty",
		"run --at 2026-01-31 job true":    "use --id for a date",
		"run --at 1769824800000 job true": "Unix seconds",
		"run --retention 1d job true":     "need --every",
		"doctor $REDLOCK_NODES":           "unknown command",
		"doctor -nodes=$REDLOCK_NODES":    "unknown shorthand",
		"doctor --nodes= --config=file":   "cannot be combined",

		"doctor --nodes= --nodes=$REDLOCK_NODES": "only once",
	} {
		b.run("redlock "+args, 64, message)
	}
}

// The command recognizes some errors of the library, the recipes and pflag by their text or field, and
// rewrites them in its own terms.
func TestInput_Rewritten(t *testing.T) {
	b := newBed(t, 1)
	b.servers[0].Client.HSet(t.Context(), "hash", "a", "b")
	b.write("date.yaml", "owner: 2026-01-31")
	b.write("several.yaml", "nodes: a:1;b:2")
	for _, c := range []struct {
		args    string
		status  int
		message string
	}{
		{"hash", 78, "or set key_prefix"},
		{"--config several.yaml job", 78, "or separate them with commas in one string"},
		{"--nodes \"$REDLOCK_NODES?pool_size=many\" job", 78, "for this go-redis option\n"},
		{"--config date.yaml job", 78, "got a date"},
		{"--fence=maybe job", 64, "expected true or false, got"},
		{"--once 1ms job", 78, "--once: two thirds"},
		{"--every 60ns job", 78, "--every: the period is too short"},
		{"--id 1 --retention 1ms job", 78, "--retention: the run's mark"},
		{"--every 1h --at 2020-01-01T00:00:00Z job", 78, "--at: "},
	} {
		b.run("redlock run "+c.args+" -- true", c.status, c.message)
	}
}

// The URI that is shown for a .NET connection string keeps the colon, without which the password would be a user name.
func TestInput_ConnectionString(t *testing.T) {
	b := newBed(t, 1)
	b.nodes = "localhost:6380,password=" + password + ",ssl=True"
	b.run("redlock list", 78, "write rediss://:***@localhost:6380")
}

// A missing quorum has status 78 only if it cannot return without a change of configuration.
func TestInput_BadMinority(t *testing.T) {
	b := newBed(t, 3)
	b.servers[2].Kill(t)
	wrong := func(i int) string { return "redis://:wrong@" + b.servers[i].Addr }
	for _, command := range []string{"run -n free true", "inspect job", "list", "unlock -y job"} {
		b.nodes = wrong(0) + " " + b.servers[1].URI() + " " + b.servers[2].URI()
		b.run("redlock "+command, 69, "password")
		b.nodes = wrong(0) + " " + wrong(1)
		b.run("redlock "+command, 78, "password")
	}
}

// A bad configuration has status 78, and falls back neither to localhost nor to the environment.
func TestInput_InvalidConfig(t *testing.T) {
	b := newBed(t, 1)
	for text, message := range map[string]string{
		"":                            "no nodes",
		"# ttl: 5s":                   "no nodes",
		"{}":                          "no nodes",
		"{} # YAML":                   "no nodes",
		"ttl: 5s\nnodes: []":          "list is empty",
		"ttl: 5s\nnodes:":             "must not be null",
		`{"nodes": [[null, 1]]}`:      "missing host",
		"nodes: [{port: 1}]":          "missing host",
		"ttl: 010":                    "octal",
		"nodes: redis://h:1,h:2,h:3":  "repeat the scheme",
		"tll: 5s":                     "tll",
		"ttl: 5s\n---\nttl: 6s":       "one YAML document",
		"password: *" + password:      "invalid YAML",
		"password: !!int " + password: "redlock: ",
	} {
		b.write("config", text)
		b.run("redlock run --config config job -- true", 78, message)
	}
	b.run("redlock run --config missing job -- true", 78, "no such file")
	b.run("redlock run --nodes '' job -- true", 78, "nodes")
	b.run("redlock run --nodes redis://:1 job -- true", 78, "missing host")
	b.run("redlock run --ttl 1ms job -- true", 78, "ttl")
	b.run("redlock run --once 1ms job -- true", 78, "--once")
	b.run("redlock run --nodes redis://:wrong-"+password+"@"+b.servers[0].Addr+" job -- true", 78, "password")
}

// ttlOfRun returns the remaining time of a lock that was just acquired with flags.
func (b *bed) ttlOfRun(flags string) time.Duration {
	b.Helper()
	p := b.start("redlock run " + flags + ` job -- sh -c 'echo ready; read line'`)
	p.expect("ready")
	ttl := b.servers[0].Client.PTTL(b.Context(), "job").Val()
	p.send("\n")
	p.wait(0)
	return ttl
}

// A duration sets the same TTL, or fails for the same cause, in a flag and in a file.
func TestInput_Duration(t *testing.T) {
	b := newBed(t, 1)
	for text, want := range map[string]time.Duration{
		"1d": 24 * time.Hour, "30S": 30 * time.Second, "5min": 5 * time.Minute,
		"1h 30m": 90 * time.Minute, "90.5": 90500 * time.Millisecond,
	} {
		b.write("config", fmt.Sprintf("nodes: %s\nttl: %s\n", b.nodes, text))
		for _, flags := range []string{"--config config", "--ttl '" + text + "'"} {
			start := time.Now()
			got := b.ttlOfRun(flags)
			elapsed := time.Since(start) + time.Second // the server has its own clock
			require.Between(t, fmt.Sprintf("the TTL with %s (%s)", flags, text), got, want-elapsed, want)
		}
	}
	for text, cause := range map[string]string{"1 5s": "no unit", "1M": "months", "20000w": "out of range"} {
		b.write("config", fmt.Sprintf("nodes: %s\nttl: %s\n", b.nodes, text))
		b.run("redlock run --config config job -- true", 78, "ttl", cause)
		b.run("redlock run --ttl '"+text+"' job -- true", 64, "--ttl", cause)
	}
}

// A YAML error names the line and the cause. Document markers and encodings make no difference.
func TestInput_YAML(t *testing.T) {
	b := newBed(t, 1)
	nodes := "nodes: " + b.nodes + "\n"
	for text, message := range map[string]string{
		nodes + "key_prefix: lock:\n":  "line 2: a value ends with a colon",
		"nodes:\n\t- " + b.nodes:       "line 2: a tab",
		nodes + nodes:                  "line 2: duplicate key",
		nodes + "owner: '" + password:  "line 2: a quote is not closed",
		nodes + "owner: &" + password:  "line 2: a value starts with",
		nodes + "  owner: " + password: "line 2: wrong indentation",

		"nodes:\n- " + b.nodes + "\n  - " + b.nodes:             "indented too far",
		"nodes:\n- a:1\n  - b:2":                                "indented too far",
		"nodes:\n- /a.sock\n  - /b.sock":                        "indented too far",
		"nodes:\n- master: m\n  sentinels:\n  - a:1\n    - b:2": "indented too far",
		"nodes:\n- 127.0.0.1: 7001":                             "as host:port",
		"nodes:\n- localhost: 7001":                             "as host:port",
		"nodes:\n- redis://h: 7001/0":                           "as host:port",
		"nodes:\n  h.test: 7001":                                "as host:port",
		"nodes:\n- ('127.0.0.1', 7001)":                         "as host:port",
		"nodes:\n- (localhost,7001)":                            "as host:port",
		"nodes: [('127.0.0.1', 7001)]":                          "as host:port",
		"nodes:\n- master: m\n  sentinels:\n  - ('h', 26379)":   "as host:port",
		"nodes:\n- 127.0.0.1 7001":                              "as host:port",
		"nodes:\n- 'h: 7001'":                                   "as host:port",
		"nodes:\n- {host: h, ttl: 30000}":                       "unknown setting; valid",
		"nodes:\n- a:1\n  b:2":                                  "several nodes",
		"nodes:\n  -a:1\n  -b:2":                                "a space before each entry",
		"nodes:\n- “" + b.nodes + "”":                           "straight quotes",
		"nodes:\n- redis://${HOST}:1":                           "not expanded",
		nodes + "key_prefix: “lock”":                            "key_prefix: contains quotation marks",
		nodes + "key_prefix: ${APP}":                            "key_prefix: contains a variable",
		nodes + "key_prefix: $app":                              "key_prefix: contains a variable",
		nodes + "key_prefix: '{{ app }}'":                       "key_prefix: contains a variable",
		nodes + "key_prefix: |\n  lock\n":                       "key_prefix: contains an invisible",
		nodes + "key_prefix: caf\xe9\n":                         "UTF-8",
		"\ufeff" + nodes + "key_prefix: caf\xe9\n":              "UTF-8",
	} {
		b.write("config", text)
		b.run("redlock run --config config job -- true", 78, message)
	}
	utf16 := "\xff\xfe" + strings.Join(strings.Split(nodes, ""), "\x00") + "\x00"
	for _, text := range []string{
		nodes + "---\n", "---\n---\n" + nodes + "...\n", "\ufeff" + nodes, utf16,
		nodes + `key_prefix: "{app}:"`,
	} {
		b.write("config", text)
		b.run("redlock run --config config job -- echo ran", 0, "ran")
	}
}

// A list with quotes or brackets locks on all of its nodes.
func TestInput_NodeList(t *testing.T) {
	b := newBed(t, 0)
	first, second := b.addYoung(servers.Options{}), b.addYoung(servers.Options{})
	for _, format := range []string{`"redis://%s", "redis://%s"`, `[%s, %s]`, `['%s', '%s']`} {
		b.nodes = fmt.Sprintf(format, first.Addr, second.Addr)
		p := b.hold()
		b.requireKeys(2) // the quorum of two is two
		p.send("\n")
		p.wait(7)
	}
	b.nodes = first.Addr + "," + second.Addr + "," + b.addYoung(servers.Options{}).URI()
	b.run("redlock inspect --json job", 0, first.Addr, second.Addr, b.servers[2].Addr)
	b.nodes = "[" + first.Addr + ", " + second.Addr
	b.run("redlock run job -- true", 78, "write a list as")
}

// The Sentinel schemes of other libraries lock on the master, or show the form to use.
func TestInput_SentinelScheme(t *testing.T) {
	b := newBed(t, 0)
	s := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Master: servers.Options{Password: password}})
	b.servers = append(b.servers, s.Groups[0].Master(t))
	authority := ":" + password + "@" + strings.Join(s.Addrs(), ",")
	for _, b.nodes = range []string{
		"redis+sentinel://" + authority + "/leader", "redis-sentinel://" + authority + "/0#leader",
	} {
		p := b.hold()
		b.requireKeys(1)
		p.send("\n")
		p.wait(7)
	}
	b.nodes = "sentinel://" + authority + "/0"
	b.run("redlock run job -- true", 78, "Sentinel", "redis+sentinel://")
}

// If a user name without a password is rejected, the error shows where a password goes, and not the name.
func TestInput_PasswordAsUser(t *testing.T) {
	b := newBed(t, 1)
	const form = "redis://:password@host"
	for _, uri := range []string{"redis://%s@%s", "redis+cluster://%s@%s", "redis://%s@%s?master_name=m"} {
		b.nodes = fmt.Sprintf(uri, password, b.servers[0].Addr)
		b.run("redlock run job -- true", 78, form)
		b.run("redlock doctor", 1, form)
	}
	b.nodes = "redis://user:wrong@" + b.servers[0].Addr
	require.Equal(t, "advice despite a password", strings.Contains(b.run("redlock list", 78), form), false)
}

// A file that has settings but no key "nodes" takes the nodes of the environment.
func TestInput_SettingsOnly(t *testing.T) {
	b := newBed(t, 1)
	for text, key := range map[string]string{
		`key_prefix: "lock:"`: "lock:job", `{"key_prefix": "lock:"}`: "lock:job", `key_prefix: ""`: "job",
	} {
		b.write("config", text)
		b.run("redlock run --config config job -- redlock inspect --json "+key, 0, `"held"`)
		b.run("env REDLOCK_NODES= redlock run --config config job -- true", 78, "no nodes")
	}
	b.write("config", "nodes: "+b.nodes)
	b.run("env REDLOCK_NODES=,, redlock run --config config job -- true", 0)
}

// A shell completes file names only for --config, and for the command of run.
func TestInput_Completion(t *testing.T) {
	b := newBed(t, 0)
	const files, noFiles = ":0\n", ":4\n" // the directives of cobra's completion scripts
	for _, command := range []string{"list", "inspect", "unlock", "doctor", "admit"} {
		b.run("redlock __complete "+command+" ''", 0, noFiles)
		b.run("redlock __complete "+command+" --nodes ''", 0, noFiles)
		b.run("redlock __complete "+command+" --config ''", 0, files)
	}
	b.run("redlock __complete unlock --token ''", 0, noFiles)
	b.run("redlock __complete run job -- ''", 0, files)
}

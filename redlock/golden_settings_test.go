package redlock_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/golden"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const errorsGolden = "testdata/errors.golden"

// The errors of nodes, settings and arguments are those in testdata/errors.golden. Where a heading is
// the input itself, a new case is added to that file alone.
func TestGolden_Settings(t *testing.T) {
	t.Parallel()
	golden := "The errors of nodes, settings and arguments.\n"
	for _, section := range []struct {
		title string
		all   []errorCase
	}{
		{"Nodes", nodeErrors},
		{"Settings", settingErrors},
		{"Settings as they are written", casesFromHeadings(t, "Settings as they are written", readSettings)},
		{"Nodes as they are written", casesFromHeadings(t, "Nodes as they are written", readNodes)},
		{"Arguments and options", argumentErrors},
	} {
		golden += fmt.Sprintf("\n== %s\n", section.title)
		for _, c := range section.all {
			err := c.err(t)
			bad, ok := errors.AsType[*redlock.ConfigError](err)
			if err == nil || strings.ContainsAny(err.Error(), "\n\r") || strings.Contains(err.Error(), "s3cret") ||
				ok && !isWellFormed(bad.Field+": "+bad.Msg) || !ok && section.title != "Nodes" {
				t.Errorf("%s: %v is not a single line with a field, a cause and no secret", c.what, err)
				continue
			}
			golden += fmt.Sprintf("\n%s\n\t%s\n", c.what, linuxErrorTexts.Replace(err.Error()))
		}
	}
	compareWithGolden(t, errorsGolden, golden)
}

var isWellFormed = regexp.MustCompile(`^\S+: \S+ .+$`).MatchString

// ofNode returns the error of Ping for one node, after set has given it a fault.
func ofNode(node redlock.Node, set func(n *fakeredis.Node)) func(t *testing.T) error {
	node.Host = cmp.Or(node.Host, "10.0.0.1")
	return func(t *testing.T) (err error) {
		cfg := redlock.Config{Nodes: []redlock.Node{node}, NodeTimeout: 3 * time.Second}
		rig.Bubble(t, 1, cfg, func(t *testing.T, r *rig.Rig) {
			set(r.Nodes[0])
			err = r.Ping(t.Context())
		})
		return err
	}
}

func noFault(*fakeredis.Node) {}

// ofTLS is the error of a Ping of a node with a certificate for example.com.
func ofTLS(host string, trusted bool, clients tls.ClientAuthType) func(t *testing.T) error {
	return func(t *testing.T) error {
		server := httptest.NewTLSServer(nil)
		server.Close()
		// In TLS 1.2 the client's handshake waits for the server's verdict.
		speaks := &tls.Config{Certificates: server.TLS.Certificates, MaxVersion: tls.VersionTLS12, ClientAuth: clients}
		roots := x509.NewCertPool()
		if trusted {
			roots.AddCert(server.Certificate())
		}
		dial := func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() {
				_, _ = io.Copy(io.Discard, tls.Server(theirs, speaks))
				_ = theirs.Close()
			}()
			return ours, nil
		}
		return ofNode(redlock.Node{Host: host, TLSConfig: &tls.Config{RootCAs: roots}, Dialer: dial}, noFault)(t)
	}
}

var nodeErrors = []errorCase{
	{"nobody listens", ofNode(redlock.Node{}, (*fakeredis.Node).Kill)},
	{"it accepts, and keeps silent", ofNode(redlock.Node{}, (*fakeredis.Node).Pause)},
	{"it hangs up, as one that wants TLS does", ofNode(redlock.Node{}, func(n *fakeredis.Node) {
		n.OnCommand(func(fakeredis.Command) fakeredis.Action { return fakeredis.Action{CutReply: true} })
	})},
	{"it refuses plain text, as Redis Cloud does", ofNode(redlock.Node{}, func(n *fakeredis.Node) {
		n.OnCommand(func(fakeredis.Command) fakeredis.Action {
			return fakeredis.Action{Reply: "-ERR unencrypted connection is prohibited\r\n"}
		})
	})},
	{"it speaks no TLS", ofNode(redlock.Node{TLS: true}, noFault)},
	{"its certificate is of an unknown authority", ofTLS("example.com", false, tls.NoClientCert)},
	{"its certificate is for another host", ofTLS("redis.internal", true, tls.NoClientCert)},
	{"it wants a client certificate", ofTLS("example.com", true, tls.RequireAnyClientCert)},
	{"it wants a password", ofNode(redlock.Node{}, func(n *fakeredis.Node) { n.SetPassword("s3cret") })},
	{"Credentials fails", ofNode(redlock.Node{Credentials: func(context.Context) (string, string, error) {
		return "", "", errors.New("the vault is sealed:\ncall its keeper")
	}}, noFault)},
	{"the user may not even connect", ofNode(redlock.Node{}, func(n *fakeredis.Node) { n.Deny("ping") })},
	{"it has no such database", ofNode(redlock.Node{DB: 16}, noFault)},
	{"its Sentinels are down", ofSentinels((*fakeredis.Node).Kill)},
	{"its Sentinels want a password", ofSentinels(func(n *fakeredis.Node) { n.SetPassword("s3cret") })},
}

// ofSentinels is the error of a Ping of a master behind Sentinels with a fault.
func ofSentinels(fault func(n *fakeredis.Node)) func(t *testing.T) error {
	return func(t *testing.T) (err error) {
		rig.BehindSentinels(t, redlock.Node{}, func(t *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
			for _, f := range fakes {
				fault(f.Node)
			}
			_ = r.Ping(t.Context())
			faketime.Advance(5 * time.Second)
			err = r.Ping(t.Context())
		})
		return err
	}
}

// casesFromHeadings returns the cases of a section whose headings are the input itself.
func casesFromHeadings(t *testing.T, section string, read func(text string) error) (all []errorCase) {
	t.Helper()
	_, text, _ := strings.Cut(golden.Read(t, errorsGolden), "\n== "+section+"\n")
	text, _, _ = strings.Cut(text, "\n== ")
	for line := range strings.Lines(text) {
		if heading := strings.TrimSpace(line); heading != "" && line[0] != '\t' {
			all = append(all, errorCase{heading, func(*testing.T) error { return read(heading) }})
		}
	}
	if len(all) == 0 {
		t.Fatalf("%s has no section %q", errorsGolden, section)
	}
	return all
}

// readSettings makes a manager of a Config in JSON.
func readSettings(text string) error {
	cfg := redlock.Config{Nodes: []redlock.Node{redlock.Addr("10.0.0.1", 6379)}}
	err := cfg.UnmarshalJSON([]byte(text))
	if err == nil {
		_, err = redlock.New(cfg)
	}
	return err
}

// readNodes reads nodes in JSON, or a URI with Go's escapes.
func readNodes(text string) error {
	if strings.ContainsAny(text[:1], `["5n`) {
		_, err := redlock.ParseNodes(json.RawMessage(text))
		return err
	}
	uri, err := strconv.Unquote(`"` + text + `"`)
	if err == nil {
		_, err = redlock.ParseNode(uri)
	}
	return err
}

// ofConfig is the error of New.
func ofConfig(cfg redlock.Config, opts ...redlock.Option) func(t *testing.T) error {
	return func(*testing.T) error {
		_, err := redlock.New(cfg, opts...)
		return err
	}
}

// ofFields is the error of New for a node behind a good one.
func ofFields(n redlock.Node) func(t *testing.T) error {
	return ofConfig(redlock.Config{Nodes: []redlock.Node{redlock.Addr("10.0.0.1", 1), n}})
}

var settingErrors = []errorCase{
	{"Attempts: -1", ofConfig(redlock.Config{Attempts: -1})},
	{"DriftFactor that is no number", ofConfig(redlock.Config{DriftFactor: math.NaN()})},
	{"YAML that is none", func(*testing.T) error {
		return new(redlock.Config).UnmarshalYAML(func(any) error { return errors.New("line 3: s3cret") })
	}},
	{"JSON in Latin-1", func(*testing.T) error {
		return new(redlock.Config).UnmarshalJSON([]byte("{\"owner\": \"\xe9\"}"))
	}},
	{"Port: 70000", ofFields(redlock.Node{Host: "10.0.0.2", Port: 70000})},
	{"DB: -1", ofFields(redlock.Node{Host: "10.0.0.2", DB: -1})},
	{"Replicas: -1", ofFields(redlock.Node{Host: "10.0.0.2", Replicas: -1})},
	{"Socket that is no UTF-8", ofFields(redlock.Node{Socket: "/run/\x80"})},
	{"Credentials and Password", ofFields(redlock.Node{Host: "10.0.0.2", Password: "s3cret",
		Credentials: func(context.Context) (string, string, error) { return "", "", nil }})},
	{"Client(nil)", ofFields(redlock.Client(nil))},
	{"Client of a Ring", ofFields(redlock.Client(new(redis.Ring)))},
	{"Client that is an AutoPipeliner", func(t *testing.T) error {
		pipeliner, err := unusedClient("10.0.0.2:6379").AutoPipeline()
		if err != nil {
			return err
		}
		defer pipeliner.Close()
		return ofFields(redlock.Client(pipeliner))(t)
	}},
	{"Client and a DB", func(t *testing.T) error {
		n := redlock.Client(unusedClient("10.0.0.2:6379"))
		n.DB = 1
		return ofFields(n)(t)
	}},
}

// ofTry is the error of a TryLock.
func ofTry(resource string, opts ...redlock.LockOption) func(t *testing.T) error {
	return onThree(func(t *testing.T, r *rig.Rig) error {
		_, err := r.TryLock(t.Context(), resource, opts...)
		return err
	})
}

// ofResume is the error of a Resume of what is kept without expiry under "run-42".
func ofResume(token string, opts ...redlock.LockOption) func(t *testing.T) error {
	return onThree(func(t *testing.T, r *rig.Rig) error {
		for _, node := range r.Nodes {
			node.Set("report", "run-42", 0)
		}
		_, err := r.Resume(t.Context(), "report", token, opts...)
		return err
	})
}

func ofPrefix(prefix string) func(t *testing.T) error {
	return onThree(func(t *testing.T, r *rig.Rig) error {
		_, err := r.ForceUnlockAll(t.Context(), prefix)
		return err
	})
}

func ofExtendBy(d time.Duration) func(t *testing.T) error {
	return withLock(func(t *testing.T, _ *rig.Rig, lock *redlock.Lock) error { return lock.ExtendBy(t.Context(), d) })
}

// ofOtherData is the error of a call for a name that a majority keeps a list under.
func ofOtherData(call func(r *rig.Rig) error) func(t *testing.T) error {
	return onThree(func(t *testing.T, r *rig.Rig) error {
		rig.Each(r.Nodes[:2], func(node *fakeredis.Node) { node.Do("RPUSH", "report", "no", "lock") })
		return call(r)
	})
}

var argumentErrors = []errorCase{
	{"TryLock of a name that other data has", ofOtherData(func(r *rig.Rig) error {
		return tryLockReport(r.T.Context(), r)
	})},
	{"Lock of it", ofOtherData(func(r *rig.Rig) error {
		_, err := r.Lock(r.T.Context(), "report")
		return err
	})},
	{"WithLogger(nil)", ofConfig(redlock.Config{}, redlock.WithLogger(nil))},
	{"New with a nil option", ofConfig(redlock.Config{}, redlock.WithLogger(slog.Default()), nil)},
	{"no resource", ofTry("")},
	{"a resource of 2000 bytes", ofTry(strings.Repeat("x", 2000))},
	{"the resource redlock:{report}", ofTry("redlock:{report}")},
	{"a nil option", ofTry("report", redlock.WithTTL(time.Second), nil)},
	{"WithTTL(-1s)", ofTry("report", redlock.WithTTL(-time.Second))},
	{"WithTTL(30)", ofTry("report", redlock.WithTTL(30))},
	{"WithTTL(2ms)", ofTry("report", redlock.WithTTL(2*time.Millisecond))},
	{"WithTTL of 292 years", ofTry("report", redlock.WithTTL(math.MaxInt64))},
	{"WithTTL and WithNoExpiry", ofTry("report", redlock.WithTTL(time.Second), redlock.WithNoExpiry())},
	{"WithMaxHold(-1s)", ofTry("report", redlock.WithMaxHold(-time.Second))},
	{"WithMaxHold and WithNoExpiry", ofTry("report", redlock.WithMaxHold(time.Second), redlock.WithNoExpiry())},
	{"WithAutoRenew and WithNoExpiry", ofTry("report", redlock.WithAutoRenew(), redlock.WithNoExpiry())},
	{"WithAutoRenew and too short a TTL", onThree(func(t *testing.T, r *rig.Rig) error {
		_, err := r.NewManager(redlock.Config{RenewInterval: 4 * time.Second}).
			TryLock(t.Context(), "report", redlock.WithAutoRenew(), redlock.WithTTL(time.Second))
		return err
	})},
	{"WithToken of nothing", ofTry("report", redlock.WithToken(""))},
	{"WithToken of 600 bytes", ofTry("report", redlock.WithToken(strings.Repeat("x", 600)))},
	{"WithToken of two lines", ofTry("report", redlock.WithToken("one\ntwo"))},
	{"WithAttempts(-1)", ofTry("report", redlock.WithAttempts(-1))},
	{"WithPermits(0)", ofTry("report", redlock.WithPermits(0))},
	{"WithPermits(1025)", ofTry("report", redlock.WithPermits(1025))},
	{"WithBackoff(nil)", ofTry("report", redlock.WithBackoff(nil))},
	{"Resume WithFence of a lock that has none", onThree(func(t *testing.T, r *rig.Rig) error {
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.Set("report", "run-42", time.Minute) })
		_, err := r.Resume(t.Context(), "report", "run-42", redlock.WithFence())
		return err
	})},
	{"WithNoExpiry and a RestartGuard", onThree(func(t *testing.T, r *rig.Rig) error {
		m := r.NewManager(redlock.Config{RestartGuard: time.Minute})
		_, err := m.TryLock(t.Context(), "report", redlock.WithNoExpiry())
		return err
	})},
	{"Do without a function", onThree(func(t *testing.T, r *rig.Rig) error { return r.Do(t.Context(), "report", nil) })},
	{"Extend by -1s", withLock(func(t *testing.T, _ *rig.Rig, lock *redlock.Lock) error {
		return lock.Extend(t.Context(), -time.Second)
	})},
	{"ExtendBy 0s", ofExtendBy(0)},
	{"ExtendBy 292 years", ofExtendBy(math.MaxInt64)},
	{"Unlock of nil", onThree(func(t *testing.T, r *rig.Rig) error { return r.Unlock(t.Context(), nil) })},
	{"Unlock of another manager's lock", withLock(func(t *testing.T, r *rig.Rig, lock *redlock.Lock) error {
		return r.NewManager(redlock.Config{}).Unlock(t.Context(), lock)
	})},
	{"Resume without a token", ofResume("")},
	{"Resume WithToken", ofResume("run-42", redlock.WithToken("run-42"))},
	{"Resume WithNoExpiry", ofResume("run-42", redlock.WithNoExpiry())},
	{"Resume WithMaxHold of a lock without expiry", ofResume("run-42", redlock.WithMaxHold(time.Second))},
	{"ForceUnlockAll of everything", ofPrefix("")},
	{"ForceUnlockAll with 2000 bytes", ofPrefix(strings.Repeat("x", 2000))},
	{"ForceUnlockAll of redlock:{", ofPrefix("redlock:{")},
}

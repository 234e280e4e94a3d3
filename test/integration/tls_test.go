package integration

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// uris returns the addresses of the servers as URIs with this scheme and query.
func (q *quorum) uris(scheme, query string) (uris []string) {
	for _, s := range q.servers {
		uris = append(uris, scheme+"://"+s.Addr+"?"+query)
	}
	return uris
}

// Every form of a node supports a private CA and a client certificate. Connecting without TLS fails
// with a hint.
func TestTLS_ClientCertificate(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	client := ca.Client(t)
	cert, key := client.Files(t)
	q := own(t, 3, servers.Options{TLS: &servers.TLS{CA: ca, Cert: ca.Server(t), ClientCert: true}})
	files := fmt.Sprintf("ssl_ca_certs=%s&ssl_certfile=%s&ssl_keyfile=%s",
		url.QueryEscape(ca.File(t)), url.QueryEscape(cert), url.QueryEscape(key))
	q.wantFormsToLock(t, 0, map[string]form{
		"URI":          func(s *servers.Server) any { return "rediss://" + s.Addr + "?" + files },
		"URI with ssl": func(s *servers.Server) any { return "redis://" + s.Addr + "?ssl=true&" + files },
		"mapping": func(s *servers.Server) any {
			return mapping{"host": "localhost", "port": s.Port, "tls": true, "ssl_ca_certs": ca.File(t), "ssl_certfile": cert,
				"ssl_keyfile": key}
		},
		"Node": func(s *servers.Server) any {
			return redlock.Node{Host: "127.0.0.1", Port: s.Port, TLSConfig: ca.Config(t, client)}
		},
	})
	q.wantHint(t, q.uris("redis", "db=0"), "rediss://")
}

// Each new connection reads the client certificate again. While the files are missing or do not match, the
// last good pair stays in use.
func TestTLS_Renewal(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	cert, key := ca.Expired(t).Files(t)
	q := own(t, 1, servers.Options{TLS: &servers.TLS{CA: ca, Cert: ca.Server(t), ClientCert: true}})
	nodes, err := redlock.ParseNodes(q.uris("rediss", url.Values{
		"ssl_ca_certs": {ca.File(t)}, "ssl_certfile": {cert}, "ssl_keyfile": {key},
	}.Encode()))
	require.NoError(t, err)
	running := q.open(t, redlock.Config{Nodes: nodes})
	if err := running.Ping(t.Context()); err == nil {
		t.Fatal("Ping with an expired certificate succeeded")
	}

	renewed := ca.Client(t)
	require.NoError(t, os.WriteFile(cert, renewed.Cert, 0o600))
	require.NoError(t, os.WriteFile(key, renewed.Key, 0o600))
	require.Eventually(t, func() error { return running.Ping(t.Context()) })

	require.NoError(t, os.WriteFile(cert, ca.Client(t).Cert, 0o600))
	require.NoError(t, q.open(t, redlock.Config{Nodes: nodes}).Ping(t.Context()))
	require.NoError(t, os.Remove(key))
	require.NoError(t, q.open(t, redlock.Config{Nodes: nodes}).Ping(t.Context()))
}

// wantHint requires that Ping fails on nodes, with words in the errors of a majority.
func (q *quorum) wantHint(t *testing.T, nodes any, words string) {
	t.Helper()
	parsed, err := redlock.ParseNodes(nodes)
	require.NoError(t, err)
	m := q.open(t, redlock.Config{Nodes: parsed})
	require.Eventually(t, func() error {
		err := m.Ping(t.Context())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		if strings.Count(fmt.Sprint(err), words) < 2 {
			return fmt.Errorf("got %w, want %q", err, words)
		}
		return nil
	})
}

// If the Sentinels require TLS and only the master has it, the hint names the setting that makes locking work.
func TestTLS_SentinelHint(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	secure := &servers.TLS{CA: ca, Cert: ca.Server(t)}
	q, s := behindSentinel(t, servers.SentinelOptions{TLS: secure, Master: servers.Options{TLS: secure}})
	uri := "rediss://" + strings.Join(s.Addrs(), ",") + "?ssl_ca_certs=" + url.QueryEscape(ca.File(t)) + "&master="
	const advice = "sentinel_tls=true"
	q.wantHint(t, named(func(master string) any { return uri + master }), advice)
	q.wantLocks(t, named(func(master string) any { return uri + master + "&" + advice }), 0)

	mappings := named(func(master string) any {
		return mapping{"sentinels": s.Addrs(), "master": master, "ssl": true, "ssl_ca_certs": ca.File(t)}
	})
	q.wantHint(t, mappings, advice)
	for _, node := range mappings {
		node.(mapping)["sentinel_tls"] = true
	}
	q.wantLocks(t, mappings, 0)
}

// Sentinels with a password beside a master with TLS work with either explicit value of sentinel_tls.
func TestTLS_SentinelPassword(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	secure := &servers.TLS{CA: ca, Cert: ca.Server(t)}
	options := servers.SentinelOptions{Password: "s3cret", Master: servers.Options{TLS: secure}}
	plainAddr := servers.StartSentinels(t, servers.Default, options).Addrs()[0]
	options.TLS = secure
	tlsAddr := servers.StartSentinels(t, servers.Default, options).Addrs()[0]
	query := "?master=leader&sentinel_password=s3cret&ssl_ca_certs=" + url.QueryEscape(ca.File(t))
	for addr, value := range map[string]string{plainAddr: "false", tlsAddr: "true"} {
		node := parse(t, "rediss://"+addr+query+"&sentinel_tls="+value)
		require.NoError(t, cycle(t.Context(), open(t, node), newResource(t)))
	}
}

// A server with a bad certificate is refused unless verification is off. TLS to a plain server fails
// with a hint.
func TestTLS_BadCertificate(t *testing.T) {
	t.Parallel()
	ca, other, ended := servers.NewCA(t), servers.NewCA(t), servers.NewExpiredCA(t)
	for words, bad := range map[string]struct {
		cert  servers.Pair
		trust *servers.CA
		field string // empty if no setting can fix it
	}{
		"unknown authority":                    {ca.Server(t), other, "nodes[0].ssl_ca_certs"},
		"the server's certificate has expired": {ca.Expired(t), ca, ""},
		"x509: certificate has expired":        {ended.Server(t), ended, "nodes[0].tls"},
		"valid for 192.0.2.1":                  {ca.WrongName(t), ca, "nodes[0].tls_server_name"},
	} {
		t.Run(words, func(t *testing.T) {
			t.Parallel()
			q := own(t, 3, servers.Options{TLS: &servers.TLS{CA: ca, Cert: bad.cert}})
			trusted := "&ssl_ca_certs=" + url.QueryEscape(bad.trust.File(t))
			if verifying := q.uris("rediss", "ssl_cert_reqs=optional"+trusted); bad.field == "" {
				q.wantHint(t, verifying, words)
			} else {
				q.wantRefused(t, verifying, bad.field, words)
			}
			q.wantLocks(t, q.uris("rediss", "ssl_cert_reqs=CERT_NONE"+trusted), 0)
			if bad.field == "nodes[0].tls_server_name" {
				q.wantLocks(t, q.uris("rediss", "tls_server_name=192.0.2.1"+trusted), 0)
			}
		})
	}
	q := shared(t, 3)
	q.wantHint(t, q.uris("rediss", "timeout=0.5"), "not use TLS")
}

// The hints for a private CA and for a certificate with another name can be followed one after the other.
func TestTLS_TwoHints(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	s := servers.Start(t, servers.Default,
		servers.Options{Young: true, TLS: &servers.TLS{CA: ca, Cert: ca.WrongName(t)}})
	values := strings.NewReplacer("NAME", "192.0.2.1", "FILE", ca.File(t))
	options := url.Values{"ssl_ca_certs": {servers.NewCA(t).File(t)}} // the system's verifier has other errors on macOS
	ping := func() error { return open(t, parse(t, s.URI()+"?"+options.Encode())).Ping(t.Context()) }
	for range 2 {
		hint := require.ErrorAs[*redlock.ConfigError](t, ping()).Msg
		if strings.Contains(hint, "?") {
			t.Errorf("hint = %q, want no question mark", hint)
		}
		name, value, _ := strings.Cut(regexp.MustCompile(`\w+=(NAME|FILE)`).FindString(hint), "=")
		options.Set(name, values.Replace(value))
	}
	require.NoError(t, ping())
}

// The hints for a user's client name the field of its TLSConfig that makes it work, and no option of a URI.
func TestTLS_ClientHints(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	s := servers.Start(t, servers.Default, servers.Options{Young: true, TLS: &servers.TLS{CA: ca, Cert: ca.Server(t)}})
	ping := func(config *tls.Config) error {
		client := redis.NewClient(&redis.Options{Addr: s.Addr, TLSConfig: config, MaxRetries: -1, DialerRetries: 1})
		return open(t, borrow(t, client)).Ping(t.Context())
	}
	wrongName := ca.Config(t)
	wrongName.ServerName = "other.test"
	for field, config := range map[string]*tls.Config{
		"is missing": nil, "RootCAs": servers.NewCA(t).Config(t), "ServerName": wrongName,
	} {
		err := ping(config)
		require.ErrorContains(t, err, "the client's TLSConfig", field)
		if regexp.MustCompile(`rediss://|=`).MatchString(err.Error()) {
			t.Errorf("Ping = %v, want no advice for a URI", err)
		}
	}
	require.NoError(t, ping(ca.Config(t)))
}

// A server's expired certificate is an outage on every kind of node, so an election resumes once the server has
// loaded a new one.
func TestTLS_ExpiredCertificate(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	s := servers.Start(t, servers.Default, servers.Options{Young: true, TLS: &servers.TLS{CA: ca, Cert: ca.Expired(t)}})
	trusted := "?ssl_ca_certs=" + url.QueryEscape(ca.File(t))
	cluster := parse(t, "rediss+cluster://"+s.Addr+trusted)
	sentinel := parse(t, "rediss+sentinel://"+s.Addr+"/locks"+trusted)
	for _, node := range []redlock.Node{cluster, sentinel} { // the handshake fails before the kind of server matters
		awaitExpired(t, openDefault(t, node))
	}

	var results []chan error
	for _, node := range []redlock.Node{
		parse(t, s.URI()+trusted),
		borrow(t, redis.NewClient(&redis.Options{Addr: s.Addr, TLSConfig: ca.Config(t)})),
	} {
		m, name := openDefault(t, node), newResource(t)
		result := make(chan error, 2)
		results = append(results, result)
		go func() {
			result <- recipes.NewElection(m, name).Run(t.Context(), func(ctx context.Context, _ *redlock.Lock) error {
				result <- nil
				<-ctx.Done()
				return nil
			})
		}()
		awaitExpired(t, m)
	}

	s.LoadCertificate(t, ca.Server(t))
	for _, result := range results {
		require.NoError(t, require.Receive(t, "the election", result))
	}
}

// An expired intermediate is an outage if the server sends it, and a wrong setting if only the client's CA file has
// it. An expired root is a wrong setting in either case.
func TestTLS_ExpiredAuthority(t *testing.T) {
	t.Parallel()
	root, expiredRoot := servers.NewCA(t), servers.NewExpiredCA(t)
	intermediate := root.ExpiredIntermediate(t)
	for name, c := range map[string]struct {
		issuer        *servers.CA
		sent, trusted []byte // after the server's certificate, and in the CA file
		outage        bool
	}{
		"sent intermediate":    {issuer: intermediate, sent: intermediate.PEM, trusted: root.PEM, outage: true},
		"trusted intermediate": {issuer: intermediate, trusted: slices.Concat(root.PEM, intermediate.PEM)},
		"sent root":            {issuer: expiredRoot, sent: expiredRoot.PEM, trusted: expiredRoot.PEM},
	} {
		t.Run(name, func(t *testing.T) {
			cert := c.issuer.Server(t)
			cert.Cert = append(cert.Cert, c.sent...)
			q := own(t, 1, servers.Options{TLS: &servers.TLS{CA: root, Cert: cert}, Young: true})
			file := servers.CA{PEM: c.trusted}
			uris := q.uris("rediss", "ssl_ca_certs="+url.QueryEscape(file.File(t)))
			if c.outage {
				awaitExpired(t, openDefault(t, parse(t, uris[0])))
			} else {
				q.wantRefused(t, uris, "nodes[0].tls", "x509: certificate has expired")
			}
		})
	}
}

// awaitExpired requires that Lock gives up with an outage whose cause is an expired certificate.
func awaitExpired(t *testing.T, m *redlock.Manager) {
	t.Helper()
	require.Eventually(t, func() error { // a first connection may take too long on a busy machine
		_, err := m.Lock(t.Context(), newResource(t))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		if errors.As(err, new(*redlock.ConfigError)) {
			t.Fatalf("Lock = %v, want no *ConfigError", err)
		}
		if !strings.Contains(err.Error(), "certificate has expired") {
			return fmt.Errorf("Lock = %w, want an expired certificate", err)
		}
		return nil
	})
}

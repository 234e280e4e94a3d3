package settings

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// The ssl_* settings select the trusted roots, the verification mode and the client's certificate.
func TestTLS_Handshake(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	// In TLS 1.2 the client's handshake waits for the server's verdict.
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12}
	server.StartTLS()
	defer server.Close()
	pair := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	require.NoError(t, err)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file := filepath.Join(t.TempDir(), "both.pem")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	for query, wanted := range map[string]string{ // what the handshake fails with
		"ssl_ca_certs=FILE&ssl_certfile=FILE":                  "",
		"ssl_ca_certs=FILE&ssl_certfile=FILE&ssl_keyfile=FILE": "",
		"ssl_cert_reqs=CERT_NONE&ssl_certfile=FILE":            "",
		"ssl_cert_reqs=none&ssl_certfile=FILE":                 "",
		"ssl_cert_reqs=Optional&ssl_certfile=FILE":             "unknown authority",
		"ssl_cert_reqs=CERT_REQUIRED&ssl_certfile=FILE":        "unknown authority",
		"ssl_certfile=FILE":                                    "unknown authority",
		"ssl_ca_certs=FILE":                                    "remote error",
	} {
		n, err := ParseNode("rediss://h?"+strings.ReplaceAll(query, "FILE", url.QueryEscape(file)), "node")
		require.NoError(t, err)
		conn, err := tls.Dial("tcp", server.Listener.Addr().String(), n.TLSFor("127.0.0.1"))
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != (wanted == "") || err != nil && !strings.Contains(err.Error(), wanted) {
			t.Errorf("handshake with %s = %v, want %q", query, err, wanted)
		}
	}
}

// TLS is enabled separately for the Sentinels and the master. Both use the roots of TLSConfig.
func TestTLS_Sentinel(t *testing.T) {
	given := &tls.Config{RootCAs: x509.NewCertPool()}
	for _, n := range []Node{
		{}, {TLS: true}, {TLSConfig: given}, {SentinelTLS: true}, {SentinelTLS: true, TLSConfig: given},
	} {
		master, sentinel := n.TLSFor("h"), n.SentinelTLSFor("s")
		if (master != nil) != (n.TLS || n.TLSConfig != nil) || (sentinel != nil) != n.SentinelTLS {
			t.Errorf("%+v: TLSFor = %v and SentinelTLSFor = %v, want each only if it is enabled", n, master, sentinel)
		}
		if sentinel != nil && (sentinel.ServerName != "s" || n.TLSConfig != nil && sentinel.RootCAs != given.RootCAs) {
			t.Errorf("%+v: got %+v, want the Sentinel's name and the roots that were given", n, sentinel)
		}
	}
}

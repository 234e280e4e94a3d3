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
	file := filepath.Join(t.TempDir(), "both.pem")
	writePair(t, file, server.TLS.Certificates[0])
	for query, wanted := range map[string]string{ // what the handshake fails with
		"ssl_ca_certs=FILE&ssl_certfile=FILE":                  "",
		"ssl_ca_certs=FILE&ssl_certfile=FILE&ssl_keyfile=FILE": "",
		"ssl_cert_reqs=CERT_NONE&ssl_certfile=FILE":            "",
		"ssl_cert_reqs=none&ssl_certfile=FILE":                 "",
		"ssl_cert_reqs=Optional&ssl_certfile=FILE":             "failed to verify",
		"ssl_cert_reqs=CERT_REQUIRED&ssl_certfile=FILE":        "failed to verify",
		"ssl_certfile=FILE":                                    "failed to verify",
		"ssl_ca_certs=FILE":                                    "remote error",

		"ssl_cert_reqs=required&skip_verify=true&ssl_certfile=FILE": "",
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

// writePair writes a certificate chain and its key into one file.
func writePair(t *testing.T, file string, pair tls.Certificate) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	require.NoError(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	for _, certificate := range pair.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
	}
	require.NoError(t, os.WriteFile(file, text, 0o600))
}

// A renewed certificate is found after the process has changed its directory. It is not sent to a server that
// asks for another CA, which may accept a client without one.
func TestTLS_GetClientCertificate(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "both.pem")
	for kind, name := range map[string]string{
		"relative":        "both.pem",
		"absolute":        file,
		"without a drive": strings.TrimPrefix(file, filepath.VolumeName(file)),
	} {
		t.Run(kind, func(t *testing.T) { testRenewedCertificate(t, dir, name) })
	}
}

// testRenewedCertificate configures the file both.pem in dir by the given name.
func testRenewedCertificate(t *testing.T, dir, name string) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	pair := server.TLS.Certificates[0]
	t.Chdir(dir)
	writePair(t, "both.pem", pair)
	n, err := ParseNode("rediss://h?ssl_certfile="+url.QueryEscape(name), "node")
	require.NoError(t, err)

	t.Chdir(filepath.Dir(dir))
	pair.Certificate = append(pair.Certificate, pair.Certificate[0])
	writePair(t, filepath.Join(dir, "both.pem"), pair)
	request := &tls.CertificateRequestInfo{
		Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{tls.PSSWithSHA256},
	}
	sent, err := n.TLSFor("h").GetClientCertificate(request)
	require.NoError(t, err)
	require.Equal(t, "certificates", len(sent.Certificate), 2)

	request.AcceptableCAs = [][]byte{[]byte("another CA")}
	sent, err = n.TLSFor("h").GetClientCertificate(request)
	require.NoError(t, err)
	require.Equal(t, "certificates", len(sent.Certificate), 0)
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

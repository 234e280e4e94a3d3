package servers

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// CA issues certificates for one test.
type CA struct {
	PEM []byte

	cert    *x509.Certificate
	key     *ecdsa.PrivateKey
	harness Pair // the harness's own client certificate
}

// Pair is a certificate and its key, both as PEM.
type Pair struct{ Cert, Key []byte }

// NewCA makes a certificate authority that nobody else trusts.
func NewCA(t testing.TB) *CA { return newCA(t, authorityCert()) }

// NewExpiredCA is like NewCA, but the authority's own certificate ended a day ago.
func NewExpiredCA(t testing.TB) *CA { return newCA(t, expired(authorityCert())) }

func newCA(t testing.TB, cert *x509.Certificate) *CA {
	t.Helper()
	ca := &CA{}
	ca.become(t, cert)
	return ca
}

// become issues cert, and makes it the authority's own.
func (ca *CA) become(t testing.TB, cert *x509.Certificate) {
	t.Helper()
	ca.PEM = ca.issue(t, cert).Cert
	ca.harness = ca.Client(t)
}

// ExpiredIntermediate is an authority below ca whose certificate ended a day ago.
func (ca *CA) ExpiredIntermediate(t testing.TB) *CA {
	t.Helper()
	intermediate := *ca
	intermediate.become(t, expired(authorityCert()))
	return &intermediate
}

// Server is a certificate for localhost and the loopback addresses.
func (ca *CA) Server(t testing.TB) Pair { return ca.issue(t, serverCert()) }

// Expired is a certificate of a server that ended a day ago.
func (ca *CA) Expired(t testing.TB) Pair { return ca.issue(t, expired(serverCert())) }

// WrongName is a certificate of a server with another name and address.
func (ca *CA) WrongName(t testing.TB) Pair {
	cert := serverCert()
	cert.DNSNames = []string{"elsewhere.invalid"}
	cert.IPAddresses = []net.IP{net.IPv4(192, 0, 2, 1)}
	return ca.issue(t, cert)
}

// Client is a client's certificate.
func (ca *CA) Client(t testing.TB) Pair {
	return ca.issue(t, &x509.Certificate{
		Subject:     pkix.Name{CommonName: "redlock test client"},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// Config is a client's configuration that trusts ca, and ca alone, and shows the
// given certificates.
func (ca *CA) Config(t testing.TB, clients ...Pair) *tls.Config {
	t.Helper()
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	config.RootCAs.AppendCertsFromPEM(ca.PEM)
	for _, client := range clients {
		cert, err := tls.X509KeyPair(client.Cert, client.Key)
		if err != nil {
			t.Fatal(err)
		}
		config.Certificates = append(config.Certificates, cert)
	}
	return config
}

// File writes the authority's certificate into a file and returns its path.
func (ca *CA) File(t testing.TB) string { return writeFile(t, "ca.pem", ca.PEM) }

// Files writes the pair into two files and returns their paths.
func (p Pair) Files(t testing.TB) (cert, key string) {
	return writeFile(t, "cert.pem", p.Cert), writeFile(t, "key.pem", p.Key)
}

// harnessConfig accepts whatever the server shows: a server with an expired
// certificate must be started, too.
func (ca *CA) harnessConfig() *tls.Config {
	config := &tls.Config{InsecureSkipVerify: true}
	if cert, err := tls.X509KeyPair(ca.harness.Cert, ca.harness.Key); err == nil {
		config.Certificates = []tls.Certificate{cert}
	}
	return config
}

// LoadCertificate makes a running server show another certificate to new connections.
func (s *Server) LoadCertificate(t testing.TB, p Pair) {
	t.Helper()
	s.must(t, func(ctx context.Context) error {
		lines, err := p.write(s.dir, "tls-cert-file", "tls-key-file")
		if err != nil {
			return err
		}
		setting, path, _ := strings.Cut(lines[0], " ")
		return s.Client.ConfigSet(ctx, setting, path).Err() // which reads both files again
	})
}

func expired(cert *x509.Certificate) *x509.Certificate {
	cert.NotBefore = time.Now().Add(-48 * time.Hour)
	cert.NotAfter = time.Now().Add(-24 * time.Hour)
	return cert
}

func authorityCert() *x509.Certificate {
	return &x509.Certificate{
		// OpenSSL finds an authority by its name: no two may share one.
		Subject:               pkix.Name{CommonName: "redlock test authority " + rand.Text()},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
}

func serverCert() *x509.Certificate {
	return &x509.Certificate{
		Subject:     pkix.Name{CommonName: "redlock test server"},
		DNSNames:    []string{"localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		// Servers are clients of each other: replicas and Sentinels.
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

// issue signs cert with the authority's key, or, for its first certificate, with
// the new one. The certificate of an authority replaces that of ca.
func (ca *CA) issue(t testing.TB, cert *x509.Certificate) Pair {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	cert.SerialNumber = big.NewInt(time.Now().UnixNano())
	if cert.NotAfter.IsZero() {
		cert.NotBefore = time.Now().Add(-time.Hour)
		cert.NotAfter = time.Now().Add(24 * time.Hour)
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, cmp.Or(ca.cert, cert), &key.PublicKey, cmp.Or(ca.key, key))
	if err != nil {
		t.Fatal(err)
	}
	if cert.IsCA {
		ca.cert, ca.key = cert, key
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return Pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
}

func writeFile(t testing.TB, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

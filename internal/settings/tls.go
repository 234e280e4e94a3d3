package settings

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
)

const msgTLSDisabled = "a TLS option is set but TLS is disabled; use rediss:// or set ssl to true"

var isCertReqs = regexp.MustCompile(`(?i)^(cert_)?(none|optional|required)?$`).MatchString

// tlsSettings holds the settings from which Node.TLSConfig is built.
type tlsSettings struct {
	certReqs                   string // verification mode
	caCerts, certFile, keyFile string // paths of PEM files
	skipVerify                 bool
}

// loadTLS builds the node's TLSConfig if any of the tlsSettings is set.
func (b *nodeBuilder) loadTLS() {
	s := b.tls
	if b.err != nil || s == (tlsSettings{}) {
		return
	}
	switch {
	case !b.node.TLS:
		b.fail("ssl", msgTLSDisabled)
	case !isCertReqs(s.certReqs):
		b.fail("ssl_cert_reqs", "unknown mode; use CERT_NONE, CERT_OPTIONAL or CERT_REQUIRED")
	case s.keyFile != "" && s.certFile == "":
		b.fail("ssl_keyfile", "requires ssl_certfile")
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	certNone := strings.HasSuffix(strings.ToLower(s.certReqs), "none")
	config.InsecureSkipVerify = s.skipVerify || certNone
	if s.caCerts != "" {
		roots := b.readPEM("ssl_ca_certs", s.caCerts)
		config.RootCAs = x509.NewCertPool()
		found := config.RootCAs.AppendCertsFromPEM(roots)
		if !found {
			b.fail("ssl_ca_certs", "file contains no PEM certificate")
		}
	}
	if s.certFile != "" {
		keyFile := cmp.Or(s.keyFile, s.certFile) // one file may hold both
		config.Certificates = []tls.Certificate{b.readPair(s.certFile, keyFile)}
		config.GetClientCertificate = rereadPair(absolute(s.certFile), absolute(keyFile), config.Certificates[0])
	}
	b.node.TLSConfig = config
}

// rereadPair returns a GetClientCertificate function that reads the files for each connection, so that a
// renewed certificate takes effect. While they are missing or do not match, it uses the last good pair.
func rereadPair(
	certFile, keyFile string, first tls.Certificate,
) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	var lastGood atomic.Pointer[tls.Certificate]
	lastGood.Store(&first)
	return func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		b := newNodeBuilder("")
		if pair := b.readPair(certFile, keyFile); b.err == nil {
			lastGood.Store(&pair)
		}
		if pair := lastGood.Load(); request.SupportsCertificate(pair) == nil {
			return pair, nil
		}
		return new(tls.Certificate), nil // like crypto/tls, send none if the server would reject it
	}
}

// absolute returns a name that stays valid when the process changes its directory. On Unix, it keeps "..",
// which may follow a symbolic link, and which [filepath.Abs] would remove.
func absolute(filename string) string {
	if runtime.GOOS == "windows" { // a name such as /certs/a.pem is relative to the drive, and not to the directory
		full, _ := filepath.Abs(filename)
		return cmp.Or(full, filename)
	}
	dir, err := os.Getwd()
	if err != nil || filepath.IsAbs(filename) {
		return filename
	}
	return dir + string(filepath.Separator) + filename
}

// readPair reads the client's certificate and key.
func (b *nodeBuilder) readPair(certFile, keyFile string) tls.Certificate {
	pair, err := tls.X509KeyPair(b.readPEM("ssl_certfile", certFile), b.readPEM("ssl_keyfile", keyFile))
	if err != nil {
		b.fail("ssl_certfile", "invalid certificate or key: %v", err)
	}
	return pair
}

// readPEM reads the file named by a setting. Errors omit the file name, because
// the setting may hold the private key itself by mistake.
func (b *nodeBuilder) readPEM(key, filename string) (data []byte) {
	info, err := os.Stat(filename)
	if err == nil && info.Size() > maxPEM {
		b.fail(key, "file is "+msgTooLong, maxPEM)
		return nil
	}
	if err == nil && info.Mode().IsRegular() {
		data, err = os.ReadFile(filename) //nolint:gosec // the user configured this file
	}
	switch {
	case err != nil:
		b.fail(key, "cannot read file: %v", errors.Unwrap(err))
	case data == nil:
		b.fail(key, "not a regular file")
	}
	return data
}

func (n *Node) usesTLS() bool { return n.TLS || n.TLSConfig != nil }

// TLSFor returns the TLS configuration for the Redis server at host, or nil if
// TLS is disabled.
func (n *Node) TLSFor(host string) *tls.Config {
	if !n.usesTLS() {
		return nil
	}
	return n.tlsConfig(cmp.Or(n.ServerName, host))
}

// SentinelTLSFor is like TLSFor for a Sentinel. ServerName applies only if host
// is an IP address, since a Sentinel usually has a certificate for its own name.
func (n *Node) SentinelTLSFor(host string) *tls.Config {
	if !n.SentinelTLS {
		return nil
	}
	if _, err := netip.ParseAddr(host); err == nil {
		host = cmp.Or(n.ServerName, host)
	}
	return n.tlsConfig(host)
}

// tlsConfig returns a copy of TLSConfig that requires at least TLS 1.2 and whose
// ServerName defaults to host.
func (n *Node) tlsConfig(host string) *tls.Config {
	config := cmp.Or(n.TLSConfig, new(tls.Config)).Clone()
	config.ServerName = cmp.Or(config.ServerName, host)
	config.MinVersion = max(config.MinVersion, tls.VersionTLS12)
	return config
}

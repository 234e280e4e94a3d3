package link

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// expiredCertificate describes err if it is about a certificate of the server that has expired or is not valid yet.
// Otherwise it returns nil. Unlike that of err, its text does not change with the time.
func expiredCertificate(err error) error {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	cert := invalid.Cert
	if !ok || invalid.Reason != x509.Expired || cert == nil || !belongsToServer(cert, err) {
		return nil
	}
	return fmt.Errorf("the server's certificate has expired or is not yet valid (it is valid from %s to %s)",
		cert.NotBefore.Format(time.RFC3339), cert.NotAfter.Format(time.RFC3339))
}

// belongsToServer reports whether the server must replace cert, whose verification has failed with err. One that
// it has not sent comes from the client's CA file. So does a root, even if the server has sent it too.
func belongsToServer(cert *x509.Certificate, err error) bool {
	selfSigned := bytes.Equal(cert.RawIssuer, cert.RawSubject)
	sent, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if !ok { // it comes from a callback in the user's tls.Config
		return !selfSigned
	}
	position := slices.IndexFunc(sent.UnverifiedCertificates, cert.Equal)
	return position == 0 || position > 0 && !selfSigned
}

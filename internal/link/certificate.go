package link

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// expiredCertificate describes err if it is about a certificate of the server that has expired or is not valid yet.
// Otherwise it returns nil. Unlike that of err, its text does not change with the time.
//
// An expired root is not the server's, because it comes from the client's CA file.
func expiredCertificate(err error) error {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	if !ok || invalid.Reason != x509.Expired || invalid.Cert == nil {
		return nil
	}
	cert := invalid.Cert
	if selfSigned := bytes.Equal(cert.RawIssuer, cert.RawSubject); selfSigned && !isLeaf(cert, err) {
		return nil
	}
	return fmt.Errorf("the server's certificate has expired or is not yet valid (it is valid from %s to %s)",
		cert.NotBefore.Format(time.RFC3339), cert.NotAfter.Format(time.RFC3339))
}

// isLeaf reports whether cert is the first of the chain whose verification has failed with err.
func isLeaf(cert *x509.Certificate, err error) bool {
	chain, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok && len(chain.UnverifiedCertificates) > 0 && cert.Equal(chain.UnverifiedCertificates[0])
}

package link

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
)

// The library sends no HTTP requests. One that fails comes from the user's code, such as a login that fetches a token,
// and says nothing about Redis.

// errRequest marks the error of such a request once it has been sanitized.
var errRequest = errors.New("request")

// IsHTTPError reports whether err comes from an HTTP request.
func IsHTTPError(err error) bool {
	return errors.As(err, new(*url.Error)) || errors.Is(err, errRequest)
}

// sanitizeRequest names only the scheme and the host of a failed request, because the rest may contain a secret.
func sanitizeRequest(request *url.Error) error {
	target, err := url.Parse(request.URL)
	if err != nil { // the cause quotes a part of the URL
		return fmt.Errorf("%w to an invalid URL", errRequest)
	}
	cause := Sanitize(request.Err)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](cause); ok && invalid.Reason == x509.Expired {
		cause = errors.New("x509: certificate has expired or is not yet valid") // without the current time, which varies
	}
	if target.Host == "" {
		return fmt.Errorf("%w: %w", errRequest, cause)
	}
	return fmt.Errorf("%w to %s://%s: %w", errRequest, target.Scheme, target.Host, cause)
}

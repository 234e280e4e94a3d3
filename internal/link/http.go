package link

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
)

// IsHTTPError reports whether err comes from an HTTP request. The library sends none, so that is a request of the
// user's code, such as a login that fetches a token, and says nothing about Redis.
func IsHTTPError(err error) bool { return errors.As(err, new(*url.Error)) }

// A requestError is a sanitized error of an HTTP request. It has no Unwrap method, which would reveal the URL.
type requestError struct {
	text     string
	original error
}

func (e *requestError) Error() string { return e.text }

// Is matches the user's own errors. Like any result of [Sanitize], it matches neither io.EOF nor a context error.
func (e *requestError) Is(target error) bool {
	hidden := []error{io.EOF, context.Canceled, context.DeadlineExceeded}
	return !slices.Contains(hidden, target) && errors.Is(e.original, target)
}

// describeRequest names only the scheme and the host of a failed request, because the rest may contain a secret.
func describeRequest(request *url.Error) string {
	target, err := url.Parse(request.URL)
	if err != nil { // the cause quotes a part of the URL
		return "request to an invalid URL"
	}
	cause := Sanitize(request.Err)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](cause); ok && invalid.Reason == x509.Expired {
		// Its text has the current time, so each attempt would be logged as a new cause.
		cause = errors.New("x509: certificate has expired or is not yet valid")
	}
	if target.Host == "" {
		return fmt.Sprintf("request: %v", cause)
	}
	return fmt.Sprintf("request to %s://%s: %v", target.Scheme, target.Host, cause)
}

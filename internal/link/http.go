package link

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"reflect"
	"slices"

	"github.com/redis/go-redis/v9"
)

// IsHTTPError reports whether err comes from an HTTP request. The library sends none, so that is a request of the
// user's code, such as a login that fetches a token, and says nothing about Redis.
func IsHTTPError(err error) bool {
	return errors.As(err, new(*url.Error)) || errors.As(err, new(*requestError))
}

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

// hiddenTypes must not escape from a requestError. The first has the URL, and the others would make it look like a
// failure of Redis.
var hiddenTypes = []reflect.Type{
	reflect.TypeFor[*url.Error](), reflect.TypeFor[*net.OpError](), reflect.TypeFor[*net.DNSError](),
	reflect.TypeFor[*net.AddrError](), reflect.TypeFor[*os.SyscallError](),
}

// As finds the user's own types. It refuses a target that could receive one of hiddenTypes, which includes
// [net.Error] and any other interface that they implement. It also refuses [redis.Error] and its implementations.
func (e *requestError) As(target any) bool {
	wanted := reflect.TypeOf(target).Elem()
	hidden := slices.ContainsFunc(hiddenTypes, func(t reflect.Type) bool { return t.AssignableTo(wanted) })
	isReply := wanted.Implements(reflect.TypeFor[redis.Error]())
	return !hidden && !isReply && errors.As(e.original, target)
}

// describeRequest names only the scheme and the host of a failed request, because the rest may contain a secret.
func describeRequest(request *url.Error) string {
	target, err := url.Parse(request.URL)
	if err != nil { // the cause quotes a part of the URL
		return "request to an invalid URL"
	}
	cause := Sanitize(request.Err)
	invalid, ok := errors.AsType[x509.CertificateInvalidError](cause)
	if ok && invalid.Reason == x509.Expired && !IsHTTPError(cause) { // an inner request has been described already
		// Its text has the current time, so each attempt would be logged as a new cause.
		cause = errors.New("x509: certificate has expired or is not yet valid")
	}
	if target.Host == "" {
		return fmt.Sprintf("request: %v", cause)
	}
	return fmt.Sprintf("request to %s://%s: %v", target.Scheme, target.Host, cause)
}

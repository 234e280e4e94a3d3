// Package expiry appends the error of a lock's last renewal to the message of its expiry. It does not wrap that
// error, so that callers do not take an expiry for an outage or a wrong setting.
package expiry

import "strings"

const introduction = "; the last renewal failed: "

// WithRenewalErr returns err with the message of renewalErr, which may be nil. A message names one renewal at most.
// That is decided by its text, because the user's function may have formatted an earlier error with %v.
func WithRenewalErr(err, renewalErr error) error {
	if renewalErr == nil || strings.Contains(err.Error(), introduction) {
		return err
	}
	return &explained{err, renewalErr}
}

// CutRenewalErr undoes [WithRenewalErr], for a caller that first combines err with other errors.
func CutRenewalErr(err error) (rest, renewalErr error) {
	if e, ok := err.(*explained); ok { //nolint:errorlint // the message of a wrapped one is fixed
		return e.err, e.renewalErr
	}
	return err, nil
}

type explained struct{ err, renewalErr error }

func (e *explained) Error() string {
	return e.err.Error() + introduction + strings.TrimPrefix(e.renewalErr.Error(), "redlock: ")
}

func (e *explained) Unwrap() error { return e.err }

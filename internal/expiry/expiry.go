// Package expiry adds the failed renewal that has let a lock expire to the text of an error. The error matches
// nothing more than before, so that callers do not take an expiry for an outage or a wrong setting.
package expiry

import "strings"

const introduction = "; the last renewal failed: "

// WithCause returns err with the text of cause, which may be nil. An error names one cause at most, however many
// calls and locks have contributed to it.
func WithCause(err, cause error) error {
	if err == nil || cause == nil || strings.Contains(err.Error(), introduction) {
		return err
	}
	return &explained{err, cause}
}

// CutCause undoes [WithCause], for a caller that combines err with other errors, and then adds the cause to the result.
func CutCause(err error) (rest, cause error) {
	if e, ok := err.(*explained); ok { //nolint:errorlint // the text of a wrapped one is fixed
		return e.err, e.cause
	}
	return err, nil
}

type explained struct{ err, cause error }

func (e *explained) Error() string {
	return e.err.Error() + introduction + strings.TrimPrefix(e.cause.Error(), "redlock: ")
}

func (e *explained) Unwrap() error { return e.err }

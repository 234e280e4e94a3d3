package recipes

import (
	"errors"

	"github.com/redlock-go/redlock/redlock"
)

// The Field of a ConfigError is all that tells its causes apart.
// This file has the only use of its text, and fields_test.go provokes each of these errors from the library.

// ttlError reports whether err means that the manager's settings do not allow a TTL.
func ttlError(err error) (*redlock.ConfigError, bool) {
	bad, ok := errors.AsType[*redlock.ConfigError](err)
	return bad, ok && (bad.Field == "ttl" || bad.Field == "renew_interval")
}

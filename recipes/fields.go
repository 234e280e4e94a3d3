package recipes

import (
	"errors"
	"strings"

	"github.com/redlock-go/redlock/redlock"
)

// The recipes use only the public API, where the Field of a ConfigError is all that tells its causes apart.
// This file has every use of its text, and fields_test.go provokes each of these errors from the library.

// ttlError reports whether err means that the manager's settings do not allow a TTL.
func ttlError(err error) (*redlock.ConfigError, bool) {
	bad, ok := errors.AsType[*redlock.ConfigError](err)
	return bad, ok && (bad.Field == "ttl" || bad.Field == "renew_interval")
}

// namesNodeSetting reports whether a node's error is about one of its settings, such as nodes[0].password.
// One about the node as a whole, such as its role, may pass with a failover.
func namesNodeSetting(bad *redlock.ConfigError) bool { return strings.Contains(bad.Field, ".") }

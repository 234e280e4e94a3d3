//go:build full

package integration

import (
	"testing"
)

// The quickstart completes where only approved cryptography is allowed. Go then refuses SHA-1,
// by which Redis identifies scripts.
func TestQuickstart_FIPS(t *testing.T) {
	runQuickstart(t, "-exec", "env GODEBUG=fips140=only")
}

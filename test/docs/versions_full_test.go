//go:build full

package docs_test

import (
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The manual lists exactly the servers that the tests run on.
func TestVersions_Servers(t *testing.T) {
	t.Parallel()
	var names []string
	for _, kind := range append(servers.All(), servers.Valkey9) {
		name, version, _ := strings.Cut(kind.Name, "-")
		names = append(names, strings.ToUpper(name[:1])+name[1:]+" "+version)
	}
	require.Equal(t, "the tested servers in the manual", testedVersions(t, "Servers"), strings.Join(names, ", "))
}

//go:build full

package integration

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A server votes although HELLO lists the arguments of a module, as on Redis Stack.
func TestServer_ModuleArguments(t *testing.T) {
	t.Parallel()

	module := filepath.Join(t.TempDir(), "module.so")
	if out, err := exec.Command("cc", "-shared", "-fPIC", "-o", module, "testdata/module.c").CombinedOutput(); err != nil {
		t.Fatalf("building the module with cc: %v\n%s", err, out)
	}
	s := servers.Start(t, servers.Default, servers.Options{Config: []string{"loadmodule " + module + " LIMIT 10"}})
	onBothTransports(t, s.URI(), func(t *testing.T, node redlock.Node) {
		require.NoError(t, cycle(t.Context(), open(t, node), t.Name()))
	})
}

// With the documented ACL on Redis 6.0, a master votes and a writable replica does not.
func TestServer_WritableReplica(t *testing.T) {
	t.Parallel()
	s := servers.StartN(t, servers.Redis60, 2, servers.Options{
		Users:  []string{documentedACL(t, servers.Redis60)},
		Config: []string{"replica-read-only no"},
	})
	require.NoError(t, s[1].Client.Do(t.Context(), "REPLICAOF", loopback.Host, s[0].Port).Err())
	require.NoError(t, cycle(t.Context(), open(t, parse(t, "redis://locker:secret@"+s[0].Addr)), "lock:job"))
	onBothTransports(t, "redis://locker:secret@"+s[1].Addr, func(t *testing.T, node redlock.Node) {
		require.ErrorContains(t, cycle(t.Context(), open(t, node), "lock:job"), "replica")
	})
}

package integration

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The quickstart completes on real servers, prints no password and leaves no key behind.
func TestQuickstart_Nodes(t *testing.T) {
	t.Parallel()
	runQuickstart(t)
}

func runQuickstart(t *testing.T, goFlags ...string) {
	t.Helper()
	const password = "quickstart-password"
	running := servers.StartN(t, servers.Default, 3, servers.Options{Password: password})
	var uris []string
	for _, s := range running {
		uris = append(uris, s.URI())
	}
	quickstart := func(args ...string) ([]byte, error) {
		args = slices.Concat([]string{"-C", "../..", "run"}, goFlags, []string{"./examples/quickstart"}, args)
		return exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	}
	out, err := quickstart("-h") // compiles it, which has no deadline
	if err != nil {
		t.Fatalf("quickstart -h: %v\n%s", err, out)
	}
	require.Eventually(t, func() error { // a slow machine can exceed the TTL of the demonstration
		for _, s := range running {
			require.NoError(t, s.Client.FlushAll(t.Context()).Err())
		}
		out, err = quickstart("-nodes", strings.Join(uris, ","))
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	for _, want := range []string{running[0].Addr, "That is all"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
	if strings.Contains(string(out), password) {
		t.Errorf("the output contains the password:\n%s", out)
	}
	for _, s := range running {
		if keys, err := s.Client.Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
			t.Errorf("KEYS on %s = %q, %v; want none", s.Addr, keys, err)
		}
	}
}

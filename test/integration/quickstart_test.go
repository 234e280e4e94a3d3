package integration

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// The quickstart completes on real servers, prints no password and leaves no key behind.
func TestQuickstart_Nodes(t *testing.T) {
	runQuickstart(t)
}

// runQuickstart is not for parallel tests, because the program has a short TTL and node timeout.
func runQuickstart(t *testing.T, goFlags ...string) {
	t.Helper()
	const password = "quickstart-password"
	running := servers.StartN(t, servers.Default, 3, servers.Options{Young: true, Password: password})
	var uris []string
	for _, s := range running {
		uris = append(uris, s.URI())
	}
	args := slices.Concat([]string{"-C", "../..", "run"}, goFlags,
		[]string{"./examples/quickstart", "-nodes", strings.Join(uris, ",")})
	out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("quickstart: %v\n%s", err, out)
	}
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

package integration

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// The quickstart completes on real servers, prints no password and leaves no key behind.
func TestQuickstart_Nodes(t *testing.T) {
	const password = "quickstart-password"
	running := servers.StartN(t, home(), 3, servers.Options{Password: password})
	var uris []string
	for _, s := range running {
		uris = append(uris, s.URI())
	}
	out, err := exec.CommandContext(t.Context(),
		"go", "-C", "../..", "run", "./examples/quickstart", "-nodes", strings.Join(uris, ",")).CombinedOutput()
	if err != nil || !strings.Contains(string(out), running[0].Addr) {
		t.Fatalf("error %v, output:\n%s", err, out)
	}
	if strings.Contains(string(out), password) {
		t.Errorf("the output contains the password:\n%s", out)
	}
	for _, s := range running {
		if keys, err := s.Client.Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
			t.Errorf("KEYS on %s = %q, %v, want none", s.Addr, keys, err)
		}
	}
}

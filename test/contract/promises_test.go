package contract_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

func TestTheREADMENamesTheServersAndTheGoThatAreTested(t *testing.T) {
	var names []string
	for _, kind := range append(servers.All(), servers.Valkey9) {
		name, version, _ := strings.Cut(kind.Name, "-")
		names = append(names, strings.ToUpper(name[:1])+name[1:]+" "+version)
	}
	for _, row := range pages.Rows(t, root, "", "Tested") {
		switch label, _, _ := strings.Cut(strings.TrimPrefix(row[0], "["), "]"); label {
		case "Servers":
			if row[1] != strings.Join(names, ", ") {
				t.Errorf("it names %s, and tested are %q", row[1], names)
			}
		case "Go":
			if !strings.Contains(file(t, "go.mod"), "\ngo "+row[1]+".") ||
				!strings.Contains(file(t, ".github/workflows/ci.yml"), `go-version: "`+row[1]+`"`) {
				t.Errorf("go.mod or the workflow has another Go than %s", row[1])
			}
		}
	}
}

func TestTheWorkflowRunsTargetsOfTheMakefileAndActionsThatCannotChange(t *testing.T) {
	var targets []string
	steps := regexp.MustCompile(`(?m)^ +- (uses|run): (.*)$`)
	for _, step := range steps.FindAllStringSubmatch(file(t, ".github/workflows/ci.yml"), -1) {
		target, isMake := strings.CutPrefix(step[2], "make ")
		switch {
		case isMake:
			targets = append(targets, target)
		case !regexp.MustCompile(`^[\w-]+/[\w-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+$`).MatchString(step[2]):
			t.Errorf("%q is no target, and no action that is named by its commit", step[2])
		}
	}
	want := []string{"lint", "unit", "nested", "fuzz", "simulate", "cross", "integration", "newest"}
	if !slices.Equal(targets, want) {
		t.Errorf("it makes %q, want %q", targets, want)
	}
	makes := exec.CommandContext(t.Context(), "make", append([]string{"-n", "-C", root}, targets...)...)
	if out, err := makes.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Go refuses SHA-1 there, which names the scripts.
func TestTheQuickstartEndsWellOnRealServersWhereOnlyApprovedCryptographyIsAllowed(t *testing.T) {
	t.Parallel()
	var uris []string
	all := servers.StartN(t, servers.Redis70, 3, servers.Options{})
	for _, server := range all {
		uris = append(uris, server.URI())
	}
	binary := filepath.Join(t.TempDir(), "quickstart")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", root, "-o", binary, "./examples/quickstart")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	program := exec.CommandContext(t.Context(), binary, "-nodes", strings.Join(uris, ","))
	program.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := program.CombinedOutput(); err != nil || !strings.Contains(string(out), "That is all") {
		t.Errorf("%v\n%s", err, out)
	}
	for _, server := range all {
		if keys, err := server.Client.Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
			t.Errorf("%s has %q (%v)", server.Addr, keys, err)
		}
	}
}

func TestEachErrorMatchesItselfAndTheOneThatItRefinesAndNoOther(t *testing.T) {
	refines := map[error]error{
		redlock.ErrTaken: nil, redlock.ErrAlreadyHeld: redlock.ErrTaken, redlock.ErrNoQuorum: nil,
		redlock.ErrNotHeld: nil, redlock.ErrExpired: redlock.ErrNotHeld, redlock.ErrLost: redlock.ErrNotHeld,
		redlock.ErrReleased: redlock.ErrNotHeld, redlock.ErrNoExpiry: nil, redlock.ErrClosed: nil,
	}
	for err, refined := range refines {
		for target := range refines {
			if want := err == target || refined == target; errors.Is(err, target) != want {
				t.Errorf("errors.Is(%v, %v) is not %t", err, target, want)
			}
		}
	}
}

// file is a file of the repository, by its path from the top.
func file(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

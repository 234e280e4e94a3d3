package release_test

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

var update = flag.Bool("update", false, "write api.txt instead of comparing with it")

// api.txt has the documentation of every published package, so that each change of the API shows
// in a review. After a change, run this in test/:
//
//	go test ./release -run TestAPI_Golden -update
func TestAPI_Golden(t *testing.T) {
	t.Parallel()
	var docs []string
	for _, pkg := range []string{"redlock", "redlocktest", "recipes", "otelredlock", "gocronredlock"} {
		command := exec.CommandContext(t.Context(), "go", "doc", "-all", ".")
		command.Dir = filepath.Join(root, pkg)
		text, err := command.Output()
		require.NoError(t, err)
		docs = append(docs, string(text))
	}
	api, file := strings.Join(docs, "\n"), filepath.Join(root, "api.txt")
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(api), 0o600))
	}
	golden, err := os.ReadFile(file)
	require.NoError(t, err)

	got := strings.Split(api, "\n")
	want := strings.Split(strings.ReplaceAll(string(golden), "\r\n", "\n"), "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("api.txt:%d: go doc prints\n%s\nwant\n%s\nIf this is intended, run the test with -update.",
				i+1, got[i], want[i])
		}
	}
	require.Equal(t, "the number of lines that go doc prints", len(got), len(want))
}

// Importers link only the library's three dependencies and what those need: no in-memory
// server, no containers and no YAML.
func TestAPI_Dependencies(t *testing.T) {
	t.Parallel()
	allowed := []string{
		"github.com/redlock-go/redlock", "golang.org/x/sync",
		"github.com/redis/go-redis/v9", "github.com/cespare/xxhash/v2", "go.uber.org/atomic", "golang.org/x/sys",
		"github.com/hashicorp/go-multierror", "github.com/hashicorp/errwrap",
	}
	out := shell{t: t, dir: root}.run("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", "./redlock")
	modules := slices.Compact(slices.Sorted(strings.FieldsSeq(out)))
	if !slices.Contains(modules, "github.com/redis/go-redis/v9") {
		t.Fatalf("go list = %q, want go-redis among them", modules)
	}
	for _, module := range modules {
		if !slices.Contains(allowed, module) {
			t.Errorf("importers link %s", module)
		}
	}
}

// Each sentinel error matches itself and the one that it refines, and no other.
func TestAPI_ErrorsIs(t *testing.T) {
	t.Parallel()
	refines := map[error]error{
		redlock.ErrTaken: nil, redlock.ErrAlreadyHeld: redlock.ErrTaken, redlock.ErrNoQuorum: nil,
		redlock.ErrNotHeld: nil, redlock.ErrExpired: redlock.ErrNotHeld, redlock.ErrLost: redlock.ErrNotHeld,
		redlock.ErrReleased: redlock.ErrNotHeld, redlock.ErrNoExpiry: nil, redlock.ErrClosed: nil,
	}
	for err, refined := range refines {
		for target := range refines {
			if want := err == target || refined == target; errors.Is(err, target) != want {
				t.Errorf("errors.Is(%v, %v) = %t, want %t", err, target, !want, want)
			}
		}
	}
}

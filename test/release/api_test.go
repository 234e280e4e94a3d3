package release_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/golden"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// api.txt has the documentation of every published package, so that each change of the API shows
// in a review.
func TestAPI_Golden(t *testing.T) {
	t.Parallel()
	var docs []string
	for _, pkg := range []string{"redlock", "redlocktest", "recipes", "otelredlock", "gocronredlock"} {
		command := exec.CommandContext(t.Context(), "go", "doc", "-all", ".")
		command.Dir = filepath.Join(root, pkg)
		if _, err := os.Stat(filepath.Join(command.Dir, "go.work")); err == nil {
			command.Env = append(command.Environ(), "GOWORK=auto") // or go would download the pinned library
		}
		text, err := command.Output()
		require.NoError(t, err)
		docs = append(docs, string(text))
	}
	golden.Compare(t, filepath.Join(root, "api.txt"), strings.Join(docs, "\n"),
		"GOWORK=off go -C test test ./release -run TestAPI_Golden -update")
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

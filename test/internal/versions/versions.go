// Package versions compiles programs with the released versions of the library. It needs git
// and the full history.
package versions

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

const (
	// Baseline is the release with which every later one must share its stored data. It never changes.
	Baseline = "1e63da70c8d867156648c4f79adac92b2a2c416d"

	// Previous is the latest release.
	Previous = "c19819ea4cec34ee625d0d39fd139624ef41f4dc"

	// Current is the version of the working tree.
	Current = "current"
)

// Released returns the releases beside which the working tree must run.
func Released() []string { return slices.Compact([]string{Baseline, Previous}) }

// RequireHistory requires that the checkout has the released commits.
func RequireHistory(tb testing.TB) {
	tb.Helper()
	if exec.CommandContext(tb.Context(), "git", "merge-base", "--is-ancestor", Baseline, Previous).Run() != nil {
		tb.Fatal("this test needs git and the project's full history, which an archive or a new repository lacks: " +
			"make test needs no history, but make test-all does; use a full clone, or run git fetch --unshallow")
	}
}

var (
	mu    sync.Mutex
	built = make(map[string]bool) // by the path of the program; guarded by mu
)

// Build compiles the main.go in dir with a version of the library, and returns the path of the
// program. The file can import only what the root module of that version requires.
//
// Sources and programs stay under .bin, because the build cache is keyed by directory.
func Build(tb testing.TB, version, dir string) string {
	tb.Helper()
	return BuildIn(tb, version, ".", dir)
}

// BuildIn is like Build, for a file that imports what the given module requires, such as gocronredlock.
func BuildIn(tb testing.TB, version, module, dir string) string {
	tb.Helper()
	RequireHistory(tb)
	mu.Lock()
	defer mu.Unlock()
	root := run(tb, ".", "git", "rev-parse", "--show-toplevel")
	home := filepath.Join(root, ".bin", "versions", version)
	program := filepath.Join(home, filepath.Base(dir))
	if built[program] {
		return program
	}
	checkout := root
	if version != Current {
		checkout = filepath.Join(home, "source")
		extract(tb, root, version, checkout)
	}
	workspace := "off"
	if module != "." { // a nested module finds the library of its checkout through its go.work
		workspace = filepath.Join(checkout, module, "go.work")
	}
	source, err := filepath.Abs(filepath.Join(dir, "main.go"))
	require.NoError(tb, err)
	run(tb, filepath.Join(checkout, module), "env", "GOWORK="+workspace,
		"go", "build", "-ldflags=-s -w", "-o", program, source)
	built[program] = true
	return program
}

// extract writes the files of a commit into dir.
func extract(tb testing.TB, root, commit, dir string) {
	tb.Helper()
	require.NoError(tb, os.MkdirAll(dir, 0o700))
	run(tb, root, "sh", "-c", `git archive "$0" | tar -x -C "$1"`, commit, dir)
}

// run runs a command in dir and returns its output.
func run(tb testing.TB, dir, name string, args ...string) string {
	tb.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(tb.Context(), name, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		tb.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

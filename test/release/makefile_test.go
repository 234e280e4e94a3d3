package release_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// make builds into the checkout's .bin, and removes nothing else, whatever the path of the checkout and CDPATH are.
func TestMakefile_Path(t *testing.T) {
	t.Parallel()
	makefile, err := filepath.Abs(filepath.Join(root, "Makefile"))
	require.NoError(t, err)
	for _, name := range []string{"work copy", "work (it's a $copy)"} {
		parent := newRepository(t, t.TempDir())
		commit(parent, map[string]string{
			"work/test/notes":                      "",
			name + "/test/go.mod":                  "module test\n",
			name + "/test/internal/counts/main.go": "package main\n\nfunc main() {}\n",
		})
		checkout := parent.in(filepath.Join(parent.dir, name)).with("CDPATH=" + filepath.Join(parent.dir, "work"))

		checkout.run("make", "-f", makefile, "counts")
		checkout.run(".bin/counts")

		// The real docker would remove the containers of other tests.
		tools := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(tools, "docker"), []byte("#!/bin/sh\n"), 0o700))
		checkout.with("PATH="+tools+":"+os.Getenv("PATH")).run("make", "-f", makefile, "clean")
		require.Equal(t, "the changes after make clean in "+name, parent.run("git", "status", "--porcelain"), "")
	}
}

// make tests the library of the checkout in a nested module, whatever the user's settings for the go command are.
func TestMakefile_GoSettings(t *testing.T) {
	t.Parallel()
	checkout, err := filepath.Abs(root)
	require.NoError(t, err)
	outside := shell{t: t, dir: t.TempDir()}.with("GOWORK=auto")
	outside.run("go", "work", "init", checkout)
	for _, settings := range [][]string{
		{"GOWORK=" + filepath.Join(outside.dir, "go.work")},
		{"GOWORK=off", "GOFLAGS=-trimpath -mod=mod"},
		{"GOFLAGS=-trimpath -buildvcs=true", "GIT_DIR=" + outside.dir}, // git fails, as for another owner
	} {
		user := shell{t: t, dir: root, env: settings}.with("MAKEFLAGS=")
		const listModules = "GO_TEST=go list -deps -f '{{with .Module}}{{.Dir}}{{end}}'"
		out := user.with("REDLOCK_TEST_NO_SKIPS=").run("make", "suite-unit", "BIN='"+t.TempDir()+"'",
			"UNIT=otelredlock", listModules)
		if !slices.Contains(strings.Split(out, "\n"), user.run("sh", "-c", "pwd -P")) {
			t.Errorf("with %q, the library is not the checkout:\n%s", settings, out)
		}
	}
}

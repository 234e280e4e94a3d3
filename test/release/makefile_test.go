package release_test

import (
	"os"
	"path/filepath"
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

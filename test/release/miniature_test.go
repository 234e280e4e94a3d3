package release_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// miniature returns a repository with this project's scripts, a root module without dependencies,
// and the nested module "adapter", which is pinned to HEAD~1. HEAD~2 is older.
func miniature(t *testing.T) shell {
	t.Helper()
	repo := newRepository(t, t.TempDir())
	require.NoError(t, os.CopyFS(filepath.Join(repo.dir, "scripts"), os.DirFS(root+"/scripts")))
	commit(repo, map[string]string{
		"CHANGELOG.md":       "## Unreleased\n",
		"go.mod":             "module " + rootModule + "\n\ngo 1.26.0\n",
		"root.go":            "package root\n",
		"adapter/go.mod":     "module " + rootModule + "/adapter\n\ngo 1.26.0\n",
		"adapter/adapter.go": "package adapter\n\nimport _ \"" + rootModule + "\"\n",
	})
	commit(repo, nil)
	repo.run("scripts/modules.sh", "pin", "HEAD", "adapter")
	commit(repo, nil)
	return repo
}

func commit(repo shell, files map[string]string) {
	repo.t.Helper()
	for name, text := range files {
		name = filepath.Join(repo.dir, name)
		require.NoError(repo.t, os.MkdirAll(filepath.Dir(name), 0o700))
		require.NoError(repo.t, os.WriteFile(name, []byte(text), 0o600))
	}
	repo.run("git", "add", "--all")
	repo.run("git", "commit", "--allow-empty", "--message=Change")
}

// requireRefused requires that a program fails with the cause, and changes no file, branch or tag.
func requireRefused(repo shell, cause, program string, args ...string) {
	repo.t.Helper()
	state := func() string { return repo.run("git", "show-ref") + repo.run("git", "status", "--porcelain") }
	before := state()
	_, err := repo.try(program, args...)
	require.ErrorContains(repo.t, err, cause)
	require.Equal(repo.t, fmt.Sprintf("the repository after %s %q", program, args), state(), before)
}

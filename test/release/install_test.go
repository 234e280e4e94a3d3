package release_test

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/versions"
)

const (
	rootModule = "github.com/redlock-go/redlock"

	// oldCommit lacks API that gocronredlock needs. The changelog once called it 0.1.0.
	oldCommit = "216a9f7"
)

// Every published module installs from a git URL and compiles, with and without tags. The first steps of
// the README and of the guide work in a new module.
func TestInstall(t *testing.T) {
	t.Parallel()
	versions.RequireHistory(t)
	dirs := strings.Fields(shell{t: t, dir: root}.run("make", "-s", "--no-print-directory", "published"))
	if len(dirs) < 2 {
		t.Fatalf("published modules = %q, want the root module and nested ones", dirs)
	}
	cache := t.TempDir() // shared, so that the dependencies are unpacked once

	// The repository has only the checkout's tags: possibly none. A nested module
	// fails here if it uses API that its pinned root module lacks: run `make pin`.
	t.Run("Unreleased", func(t *testing.T) {
		repo := snapshot(t, cache)
		for _, dir := range dirs {
			install(repo, dir)
		}
		followREADME(repo)
		copyExample(repo)
		useCheckout(repo)
	})

	// After `make pin`, a user who has a stray tag of the root module is upgraded from it.
	t.Run("StrayTag", func(t *testing.T) {
		repo := snapshot(t, cache)
		repo.run("git", "tag", "--force", "v0.1.0", oldCommit)
		repo.run("make", "pin", "MODULES=gocronredlock")
		repo.run("git", "commit", "--all", "--message=Pin")
		install(repo, "gocronredlock", rootModule+"@v0.1.0")
	})

	// The same holds for every module of a release.
	t.Run("Released", func(t *testing.T) {
		const version = "v1.999.0"
		repo := snapshot(t, cache)
		repo.run("git", "tag", "--force", "v0.1.0", oldCommit)
		repo.run("make", "release", "VERSION="+version, "MODULES="+strings.Join(dirs, " "))
		for _, dir := range dirs {
			var existing []string
			if dir != "." {
				existing = []string{rootModule + "@v0.1.0"}
			}
			if got := install(repo, dir, existing...); got != version {
				t.Errorf("%s: installed %s, want %s", dir, got, version)
			}
		}
	})
}

// install adds the latest version of the module in dir to a project that has the existing
// requirements, compiles it, and returns that version.
func install(repo shell, dir string, existing ...string) string {
	t := repo.t
	t.Helper()
	module := path.Join(rootModule, dir)
	pkg := module
	if module == rootModule {
		pkg += "/redlock"
	}
	project := repo.in(t.TempDir())
	project.run("go", "mod", "init", "example.com/user")
	for _, requirement := range existing {
		project.run("go", "get", requirement)
	}
	project.run("go", "get", pkg)
	version := project.run("go", "list", "-m", "-f", "{{.Version}}", module)
	build(project, pkg)

	if strings.HasPrefix(dir, "cmd/") {
		// go install has rules of its own, such as no replace directives. Without -n, it
		// would also compile every dependency again.
		project.run("go", "install", "-n", module+"@latest")
		if got := project.run(filepath.Join(project.dir, path.Base(dir)), "--version"); !strings.Contains(got, version) {
			t.Errorf("--version = %q, want %s", got, version)
		}
	}
	return version
}

// build compiles pkg from the downloaded copies of this project's modules. The build cache is keyed by
// directory, so it copies them to one place for all versions, and reads the others from the usual module cache.
func build(project shell, pkg string) {
	t := project.t
	t.Helper()
	copies, err := filepath.Abs(filepath.Join(root, ".bin", "install"))
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(copies))
	defer os.RemoveAll(copies)
	modules := project.run("go", "list", "-m", "-f", "{{.Path}}={{.Dir}}", rootModule+"/...")
	for line := range strings.SplitSeq(modules, "\n") {
		module, downloaded, _ := strings.Cut(line, "=")
		dir := filepath.Join(copies, strings.ReplaceAll(module, "/", "-"))
		require.NoError(t, os.CopyFS(dir, os.DirFS(downloaded)))
		project.run("go", "mod", "edit", "-replace", module+"="+dir)
	}
	project.with("GOMODCACHE="+goEnv(t, "GOMODCACHE")).run("go", "build", pkg)
}

// snapshot returns a repository with the history and the tags of the checkout, followed by
// a commit with the uncommitted changes. It removes this project's modules from cache.
func snapshot(t *testing.T, cache string) shell {
	t.Helper()
	for _, dir := range []string{"cache/vcs", "cache/download/" + path.Dir(rootModule), path.Dir(rootModule)} {
		require.NoError(t, os.RemoveAll(filepath.Join(cache, dir)))
	}
	source, err := filepath.Abs(root)
	require.NoError(t, err)
	repo := newRepository(t, cache)
	objects := repo.in(source).run("git", "rev-parse", "--path-format=absolute", "--git-path", "objects")
	require.NoError(t, os.WriteFile(filepath.Join(repo.dir, ".git/objects/info/alternates"), []byte(objects), 0o600))
	repo.run("git", "fetch", "--update-head-ok", "--tags", source, "HEAD:refs/heads/main")
	repo.run("git", "--work-tree", source, "add", "--all")
	repo.run("git", "commit", "--allow-empty", "--message=Snapshot")
	repo.run("git", "reset", "--hard")
	return repo
}

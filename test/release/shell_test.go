package release_test

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A shell runs programs in a directory, with additions to the environment.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

// newRepository returns a shell in an empty repository. Its go command fetches this project from that
// repository into cache, so that no scratch version reaches the usual module cache. Dependencies are
// copied from the usual cache if it has them.
func newRepository(t *testing.T, cache string) shell {
	t.Helper()
	dir := t.TempDir()
	repo := shell{t: t, dir: dir, env: []string{
		"GOPROXY=file://" + goEnv(t, "GOMODCACHE") + "/cache/download," + goEnv(t, "GOPROXY"),
		"GONOPROXY=" + path.Dir(rootModule), // go also looks up each prefix of a package path as a module
		"GOSUMDB=off",
		"GOMODCACHE=" + cache,
		"GOFLAGS=-modcacherw -trimpath", // without their paths, what was compiled from the usual cache is reused
		"GOWORK=off",
		"MAKEFLAGS=",
		"GIT_CONFIG_GLOBAL=" + os.DevNull,
		"GIT_CONFIG_COUNT=3",
		"GIT_CONFIG_KEY_0=url.file://" + dir + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + rootModule,
		"GIT_CONFIG_KEY_1=user.name", "GIT_CONFIG_VALUE_1=test",
		"GIT_CONFIG_KEY_2=user.email", "GIT_CONFIG_VALUE_2=test@example.com",
	}}
	repo.run("git", "init", "--initial-branch=main")
	repo.run("git", "config", "maintenance.auto", "false") // it would outlive the test
	return repo
}

func goEnv(t *testing.T, name string) string {
	t.Helper()
	return shell{t: t}.run("go", "env", name)
}

func (s shell) in(dir string) shell {
	s.dir = dir
	return s
}

func (s shell) with(variable string) shell {
	s.env = append(slices.Clone(s.env), variable)
	return s
}

// try returns the standard output of a program, or an error with its standard error.
func (s shell) try(program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(s.t.Context(), program, args...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), s.env...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// run is try for a program that must succeed.
func (s shell) run(program string, args ...string) string {
	s.t.Helper()
	out, err := s.try(program, args...)
	require.NoError(s.t, err)
	return out
}

package release_test

import (
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// The check fails for a tag that outranks a requirement but lacks its code, until the pin outranks the tag.
func TestModules_StrayTag(t *testing.T) {
	t.Parallel()
	for _, tag := range []string{"v0.1.0", "v0.1.0-rc.1"} {
		t.Run(tag, func(t *testing.T) {
			t.Parallel()
			repo := miniature(t)
			repo.run("git", "tag", tag, "HEAD~2")
			requireRefused(repo, "the tag "+tag+" outranks", "scripts/modules.sh", "check", "adapter")
			repo.run("scripts/modules.sh", "pin", "HEAD", "adapter")
			repo.run("scripts/modules.sh", "check", "adapter")

			repo.run("git", "tag", "--delete", tag)
			requireRefused(repo, "needs the tag "+tag, "scripts/modules.sh", "check", "adapter")
		})
	}
}

// No pin can outrank a higher tag outside the history of main. A release can.
func TestModules_TagOnBranch(t *testing.T) {
	t.Parallel()
	repo := miniature(t)
	repo.run("git", "tag", "v0.1.0", repo.run("git", "commit-tree", "-p", "HEAD~2", "-m", "Fix", "HEAD~2^{tree}"))
	requireRefused(repo, "the tag v0.1.0 outranks", "scripts/modules.sh", "pin", "HEAD", "adapter")
	repo.run("scripts/release.sh", "v0.2.0", "adapter", "adapter")
	repo.run("scripts/modules.sh", "check", "adapter")
	if changelog := repo.run("git", "show", "v0.2.0:CHANGELOG.md"); !strings.Contains(changelog, "\n## 0.2.0 - ") {
		t.Errorf("the changelog lacks the release:\n%s", changelog)
	}
}

// The check counts the commits of the library that a pin lacks, and does not fail for them.
func TestModules_OldPin(t *testing.T) {
	t.Parallel()
	for name, pin := range map[string][]string{
		"commit":  {"scripts/modules.sh", "pin", "HEAD", "adapter"},
		"release": {"scripts/release.sh", "v0.1.0", "adapter", "adapter"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			repo := miniature(t)
			check := func() string { return repo.run("scripts/modules.sh", "check", "adapter") }
			repo.run(pin[0], pin[1:]...)
			commit(repo, map[string]string{
				"README.md":             "A library.\n",
				"root_test.go":          "package root\n",
				"internal/testing/a.go": "package testing\n",
				"adapter/more.go":       "package adapter\n",
			})
			require.Equal(t, "the report without a change of the library", check(), "")

			commit(repo, map[string]string{"fix.go": "package root\n"})
			commit(repo, map[string]string{"internal/scripts/fix.lua": "return 1\n"})
			require.Equal(t, "the report", check(),
				"adapter: the pin lacks 2 of the library's commits; run make pin once they are on main")

			repo.run("scripts/modules.sh", "pin", "HEAD", "adapter")
			require.Equal(t, "the report for a new pin", check(), "")
		})
	}
}

// The changelog cannot name a version that has no tag.
func TestModules_Changelog(t *testing.T) {
	t.Parallel()
	repo := miniature(t)
	for _, heading := range []string{"## 0.1.0 - 2026-12-17", "## [0.1.0] - 2026-12-17"} {
		commit(repo, map[string]string{"CHANGELOG.md": heading + "\n"})
		requireRefused(repo, "names v0.1.0, which has no tag", "scripts/modules.sh", "check", "adapter")
	}
}

package release_test

import "testing"

// A release that is refused, or fails halfway, leaves no commit or tag.
func TestRelease_Refused(t *testing.T) {
	t.Parallel()
	repo := miniature(t)
	repo.run("git", "tag", "v0.10.0", "HEAD~2")
	for version, cause := range map[string]string{
		"":             "VERSION is",
		"0.11.0":       "VERSION is",
		"v2.0.0":       "VERSION is",
		"v0.10.0":      "exists",
		"v0.9.0":       "choose a higher version",
		"v0.10.0-rc.1": "choose a higher version",
	} {
		requireRefused(repo, cause, "scripts/release.sh", version, "adapter", "adapter")
	}
	requireRefused(repo, "missing", "scripts/release.sh", "v0.11.0", "adapter", "adapter", "missing")

	repo.run("git", "rm", "root.go")
	requireRefused(repo, "uncommitted changes", "scripts/release.sh", "v0.11.0", "adapter", "adapter")
	repo.run("git", "switch", "--create", "feature")
	requireRefused(repo, "on main", "scripts/release.sh", "v0.11.0", "adapter", "adapter")
}

// A release that is discarded and made again records the checksum of the new code.
func TestRelease_Repeated(t *testing.T) {
	t.Parallel()
	repo := miniature(t)
	release := func() string {
		repo.run("scripts/release.sh", "v0.2.0", "adapter", "adapter")
		return repo.run("git", "show", "HEAD:adapter/go.sum")
	}
	first := release()
	repo.run("git", "tag", "--delete", "v0.2.0", "adapter/v0.2.0")
	repo.run("git", "reset", "--hard", "HEAD~2")
	commit(repo, map[string]string{"fix.go": "package root\n"})
	if second := release(); second == first {
		t.Errorf("go.sum still has the checksum of the discarded release:\n%s", second)
	}
}

package docs_test

import (
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
)

// The manual names the version of Go that go.mod requires and that ci.yml tests. The schedule tests the newest.
func TestVersions_Go(t *testing.T) {
	t.Parallel()
	version := testedVersions(t, "Go")
	for file, line := range map[string]string{
		"README.md":                       "With Go " + version + " ",
		"go.mod":                          "\ngo " + version + ".",
		".github/workflows/ci.yml":        `go-version: "` + version + `"`,
		".github/workflows/scheduled.yml": "go-version: stable",
	} {
		if !strings.Contains(readFile(t, file), line) {
			t.Errorf("%s lacks %q", file, line)
		}
	}
}

// testedVersions returns the tested versions in a row of the table of supported versions.
func testedVersions(t *testing.T, label string) string {
	t.Helper()
	for _, row := range pages.Rows(t, root, "", "Tested") {
		if row[0] == label {
			return row[1]
		}
	}
	t.Fatalf("the table of supported versions has no row %q", label)
	return ""
}

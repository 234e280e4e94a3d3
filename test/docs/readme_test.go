package docs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
)

// The README quotes the summary of the benchmarks.
func TestREADME_Benchmarks(t *testing.T) {
	t.Parallel()
	summary := strings.Split(readFile(t, "docs/benchmarks.md"), "\n\n")[1]
	if !strings.Contains(readFile(t, "README.md"), summary) {
		t.Errorf("README.md lacks the first paragraph of docs/benchmarks.md:\n%s", summary)
	}
}

// The README's figures for a contended lock are rows of the benchmarks.
func TestREADME_Contention(t *testing.T) {
	t.Parallel()
	rows := make(map[string][]string) // by page
	for _, page := range pages.Read(t, root) {
		for _, table := range page.Tables() {
			wait := slices.Index(table.Head, "Longest wait, ms")
			if wait < 0 {
				continue
			}
			for _, row := range table.Rows {
				rows[page.Name] = append(rows[page.Name], fmt.Sprint(row[:3], row[wait]))
			}
		}
	}
	if len(rows["README.md"]) == 0 {
		t.Error("the README has no figures for contention")
	}
	for _, row := range rows["README.md"] {
		if !slices.Contains(rows["docs/benchmarks.md"], row) {
			t.Errorf("docs/benchmarks.md has no row %s; copy the new figures to the README", row)
		}
	}
}

// The README names the version of Go that go.mod requires and that the workflow tests.
func TestREADME_GoVersion(t *testing.T) {
	t.Parallel()
	version := testedVersions(t, "Go")
	for file, line := range map[string]string{
		"go.mod":                   "\ngo " + version + ".",
		".github/workflows/ci.yml": `go-version: "` + version + `"`,
	} {
		if !strings.Contains(readFile(t, file), line) {
			t.Errorf("%s lacks %q", file, line)
		}
	}
}

// testedVersions returns the tested versions in a row of the README's compatibility table.
func testedVersions(t *testing.T, label string) string {
	t.Helper()
	for _, row := range pages.Rows(t, root, "", "Tested") {
		if row[0] == label || strings.HasPrefix(row[0], "["+label+"]") {
			return row[1]
		}
	}
	t.Fatalf("the compatibility table has no row %q", label)
	return ""
}

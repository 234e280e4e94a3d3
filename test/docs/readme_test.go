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

package docs_test

import (
	"crypto/sha1"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// wireGolden records everything that the library sends to a node.
const wireGolden = "redlock/testdata/wire.golden"

// The guide shows only commands that the library sends, and explains all of them.
func TestWire_Commands(t *testing.T) {
	t.Parallel()
	commands, _, _ := strings.Cut(readFile(t, wireGolden), "\n# the script ")
	for _, block := range pages.Blocks(t, root, "wire") {
		for line := range strings.Lines(block.Text + "\n") {
			if !strings.Contains(commands, "\n"+line) {
				t.Errorf("%s: %s lacks %q", block.Page, wireGolden, line)
			}
		}
	}
	var explained strings.Builder
	for _, row := range pages.Rows(t, root, "Command", "Purpose") {
		explained.WriteString(row[0])
	}
	for _, match := range regexp.MustCompile(`(?m)^([A-Z]+) `).FindAllStringSubmatch(commands, -1) {
		if !strings.Contains(explained.String(), "`"+match[1]) {
			t.Errorf("docs/wire.md does not explain the command %s", match[1])
		}
	}
}

// A change of the golden file affects every program that shares the nodes. Each version of it has
// a row in docs/wire.md, and each but the first has an entry in the changelog.
func TestWire_Versions(t *testing.T) {
	t.Parallel()
	rows := pages.Rows(t, root, "Wire version")
	digest := sha1.Sum([]byte(readFile(t, wireGolden)))
	require.Equal(t, "the first wire version in docs/wire.md", rows[0][0], "`ef5edb9c`")
	require.Equal(t, "the last wire version in docs/wire.md", rows[len(rows)-1][0], fmt.Sprintf("`%x`", digest[:4]))

	entries := regexp.MustCompile(`(?m)^- .*(\n +.*)*`).FindAllString(readFile(t, "CHANGELOG.md"), -1)
	for _, row := range rows[1:] {
		anyOrder := strings.HasPrefix(row[2], "In any order")
		if !slices.ContainsFunc(entries, func(entry string) bool {
			return strings.Contains(entry, row[0]) && (anyOrder || strings.HasPrefix(entry, "- **Breaking**"))
		}) {
			t.Errorf("CHANGELOG.md has no entry that names wire %s and begins with **Breaking** where the order matters", row[0])
		}
	}
}

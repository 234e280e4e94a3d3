package docs_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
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

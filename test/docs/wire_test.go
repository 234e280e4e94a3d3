package docs_test

import (
	"crypto/sha1"
	"fmt"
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

// A change of the golden file affects every program that shares the nodes. It is therefore a new wire
// version, which docs/wire.md and docs/upgrading.md must name.
func TestWire_Version(t *testing.T) {
	t.Parallel()
	digest := sha1.Sum([]byte(readFile(t, wireGolden)))
	current := fmt.Sprintf("%x", digest[:4])
	if !strings.Contains(strings.Join(strings.Fields(readFile(t, "docs/wire.md")), " "), "is now `"+current+"`") {
		t.Errorf("docs/wire.md does not say that the wire version is now %s", current)
	}
	released := []string{"ef5edb9c", "65fab3e2", "1e6f51fe", "2678721f", "e033e088", "54e05cac", "c64c2145"}
	for _, version := range append(released, current) {
		if !strings.Contains(readFile(t, "docs/upgrading.md"), "| `"+version+"` |") {
			t.Errorf("docs/upgrading.md lacks the wire version %s; also give the upgrade order there", version)
		}
	}
}

package docs_test

import (
	"crypto/sha1"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/versions"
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
// version, which docs/wire.md must name. Until a release has it, so must a step in the changelog.
func TestWire_Version(t *testing.T) {
	t.Parallel()
	var released string
	for _, r := range versions.Releases {
		released = wireVersion(versions.ReadFile(t, r.Commit, wireGolden))
		require.Equal(t, "the wire version of "+r.Commit, released, r.Wire)
	}
	current := wireVersion(readFile(t, wireGolden))
	if !strings.Contains(strings.Join(strings.Fields(readFile(t, "docs/wire.md")), " "), "is now `"+current+"`") {
		t.Errorf("docs/wire.md does not say that the wire version is now %s", current)
	}
	if current != released && !strings.Contains(readFile(t, "CHANGELOG.md"), "`"+current+"`") {
		t.Errorf("CHANGELOG.md has no step that names the wire version %s and gives the order of the upgrade", current)
	}
}

func wireVersion(golden string) string {
	digest := sha1.Sum([]byte(golden))
	return fmt.Sprintf("%x", digest[:4])
}

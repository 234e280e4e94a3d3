package docs_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
)

// wireGolden records everything that the library sends to a node.
const wireGolden = "redlock/testdata/wire.golden"

// The manual shows only commands that the library sends, and has each of them in an ACL or in its table of commands.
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
	explained := documentedCommands(t)
	for _, match := range regexp.MustCompile(`(?m)^([A-Z]+) `).FindAllStringSubmatch(commands, -1) {
		if !slices.Contains(explained, strings.ToLower(match[1])) {
			t.Errorf("neither docs/wire.md nor a documented ACL has the command %s", match[1])
		}
	}
}

// documentedCommands returns the commands that the documented users may send, and those that docs/wire.md explains.
// They are in lower case, and have no subcommand.
func documentedCommands(t *testing.T) []string {
	t.Helper()
	commands := []string{"auth"} // it needs no permission
	rules := additionalACL(t, "") + readFile(t, deployDir+"sentinel/sentinel.conf")
	for _, match := range regexp.MustCompile(`\s\+([a-z]+)`).FindAllStringSubmatch(rules, -1) {
		commands = append(commands, match[1])
	}
	for _, row := range pages.Rows(t, root, "Command", "Purpose") {
		commands = append(commands, strings.ToLower(pages.Spans(row[0])[0]))
	}
	return commands
}

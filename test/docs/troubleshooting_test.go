package docs_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
)

// The manual says what to do about each sentinel error.
func TestTroubleshooting_Sentinels(t *testing.T) {
	t.Parallel()
	sentinels := regexp.MustCompile(`(?m)^\t(Err\w+) `).FindAllStringSubmatch(readAPI(t)["redlock"], -1)
	if len(sentinels) < 9 {
		t.Fatalf("sentinel errors in api.txt = %q, want at least 9", sentinels)
	}
	actions := make(map[string]string)
	for _, row := range pages.Rows(t, root, "Error", "Meaning", "Action") {
		actions[strings.Trim(row[0], "`")] = row[2]
	}
	for _, sentinel := range sentinels {
		if actions[sentinel[1]] == "" {
			t.Errorf("docs/troubleshooting.md does not say what to do about %s", sentinel[1])
		}
	}
}

// The manual quotes errors and log messages verbatim, so that a search finds them. An ellipsis stands
// for a part that varies.
func TestTroubleshooting_Quotes(t *testing.T) {
	t.Parallel()
	var files strings.Builder
	for _, file := range glob(t,
		"redlock/*.go", "internal/*/*.go", "internal/link/*/*.go", "internal/*/*.lua", "redlock/testdata/*.golden",
	) {
		if !strings.HasSuffix(file, "_test.go") {
			files.WriteString(readFile(t, file))
		}
	}
	concatenation := regexp.MustCompile(`" \+\s+"`)
	source := concatenation.ReplaceAllString(files.String(), "")
	serverCode := regexp.MustCompile(`^[A-Z]+$`)
	for _, row := range append(pages.Rows(t, root, "The cause says"), pages.Rows(t, root, "Message", "Action")...) {
		for _, quote := range pages.Spans(row[0]) {
			for part := range strings.SplitSeq(quote, "…") {
				if !serverCode.MatchString(quote) && !strings.Contains(source, strings.TrimSpace(part)) {
					t.Errorf("docs/troubleshooting.md: no message contains %q", quote)
				}
			}
		}
	}
}

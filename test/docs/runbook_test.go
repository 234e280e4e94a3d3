package docs_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
)

// The runbook and the package comment say what to do about each sentinel error.
func TestRunbook_Sentinels(t *testing.T) {
	t.Parallel()
	core, _, _ := strings.Cut(readFile(t, "api.txt"), "\npackage redlocktest ")
	sentinels := regexp.MustCompile(`(?m)^\t(Err\w+) `).FindAllStringSubmatch(core, -1)
	if len(sentinels) < 9 {
		t.Fatalf("sentinel errors in api.txt = %q, want at least 9", sentinels)
	}
	for file, entry := range map[string]string{
		"docs/runbook.md": "(?m)^\\| `%s`.*\\| *\\w[^|]*\\|$",
		"redlock/doc.go":  `// +- \[%s\]: [^.]+\.\s[^-]*\w`,
	} {
		text := readFile(t, file)
		for _, sentinel := range sentinels {
			if !regexp.MustCompile(fmt.Sprintf(entry, sentinel[1])).MatchString(text) {
				t.Errorf("%s does not say what to do about %s", file, sentinel[1])
			}
		}
	}
}

// The runbook quotes error messages verbatim, so that a search finds them. An ellipsis stands
// for a part that varies.
func TestRunbook_Quotes(t *testing.T) {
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
	for _, row := range pages.Rows(t, root, "the cause says") {
		for _, quote := range pages.Spans(row[0]) {
			for part := range strings.SplitSeq(quote, "…") {
				if !serverCode.MatchString(quote) && !strings.Contains(source, strings.TrimSpace(part)) {
					t.Errorf("docs/runbook.md: no error contains %q", quote)
				}
			}
		}
	}
}

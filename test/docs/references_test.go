package docs_test

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// Every test and every exported name that the manual mentions exists.
func TestReferences_Names(t *testing.T) {
	t.Parallel()
	var tests strings.Builder
	for _, file := range glob(t, "*/*_test.go", "*/*/*_test.go") {
		tests.WriteString(readFile(t, file))
	}
	api := readFile(t, "api.txt")
	testName := regexp.MustCompile(`^Test\w+$`)
	exportedName := regexp.MustCompile(`^(?:redlock|redlocktest|recipes|otelredlock)\.([A-Z]\w*)`)

	found := 0
	for _, page := range pages.Read(t, root) {
		for _, span := range pages.Spans(page.Prose()) {
			if testName.MatchString(span) && !strings.Contains(tests.String(), "func "+span+"(t ") {
				t.Errorf("%s: there is no test %s", page.Name, span)
			}
			if match := exportedName.FindStringSubmatch(span); match != nil {
				found++
				if !regexp.MustCompile(`\b` + match[1] + `\b`).MatchString(api) {
					t.Errorf("%s: api.txt has no %s", page.Name, span)
				}
			}
		}
	}
	if found < 20 {
		t.Errorf("found %d exported names in the manual, want at least 20", found)
	}
}

// Every relative link leads to a file, and to a heading if it has an anchor.
func TestReferences_Links(t *testing.T) {
	t.Parallel()
	all := pages.Read(t, root)
	anchors := make(map[string][]string) // by page
	for _, page := range all {
		anchors[page.Name] = page.Anchors()
	}
	require.Equal(t, "the README has links", len(all[0].Links()) > 0, true)
	for _, page := range all {
		for _, link := range page.Links() {
			if strings.Contains(link, "://") {
				continue
			}
			name, anchor, _ := strings.Cut(link, "#")
			target := page.Name
			if name != "" {
				target = path.Join(path.Dir(page.Name), name)
			}
			if !exists(target) || anchor != "" && !slices.Contains(anchors[target], anchor) {
				t.Errorf("%s: the link to %s is broken", page.Name, link)
			}
		}
	}
}

// Every Go file that the guides for contributors name exists, in package redlock or at that path.
func TestReferences_Files(t *testing.T) {
	t.Parallel()
	found := 0
	text := readFile(t, "CONTRIBUTING.md") + readFile(t, "docs/architecture.md")
	for _, name := range pages.Spans(strings.ReplaceAll(text, "```", "")) {
		if path.Ext(name) != ".go" {
			continue
		}
		found++
		if !exists(name) && !exists(path.Join("redlock", name)) {
			t.Errorf("there is no file %s", name)
		}
	}
	if found < 10 {
		t.Errorf("found %d file names, want at least 10", found)
	}
}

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

// markdown returns the manual and all other Markdown files.
func markdown(t *testing.T) []pages.Page {
	t.Helper()
	var all []pages.Page
	for _, name := range glob(t, "*.md", "docs/*.md", "examples/*/*.md", "test/*.md", "test/*/*.md") {
		all = append(all, pages.Page{Name: name, Text: readFile(t, name)})
	}
	return all
}

// Every relative link leads to a file, and to a heading if it has an anchor. Every link to the
// reference leads to a package of this project, and to a name in it.
func TestReferences_Links(t *testing.T) {
	t.Parallel()
	const reference = "https://pkg.go.dev/github.com/redlock-go/redlock/"
	all := markdown(t)
	anchors := make(map[string][]string) // by page or package
	for _, page := range all {
		anchors[page.Name] = page.Anchors()
	}
	declaration := regexp.MustCompile(`(?m)^(?:func|type) (\w+)`)
	method := regexp.MustCompile(`(?m)^func \(\w+ \*?(\w+)\) (\w+)`)
	heading := regexp.MustCompile(`(?m)^# (\w+)$`)
	for pkg, api := range readAPI(t) {
		for _, match := range declaration.FindAllStringSubmatch(api, -1) {
			anchors[pkg] = append(anchors[pkg], match[1])
		}
		for _, match := range heading.FindAllStringSubmatch(api, -1) {
			anchors[pkg] = append(anchors[pkg], "hdr-"+match[1])
		}
		for _, match := range method.FindAllStringSubmatch(api, -1) {
			anchors[pkg] = append(anchors[pkg], match[1]+"."+match[2])
		}
	}
	checked := 0
	for _, page := range all {
		for _, link := range page.Links() {
			name, anchor, _ := strings.Cut(link, "#")
			target := path.Join(path.Dir(page.Name), name)
			switch {
			case name == "":
				target = page.Name
			case strings.HasPrefix(name, reference):
				target = strings.TrimPrefix(name, reference)
			case strings.Contains(name, "://"):
				continue
			}
			checked++
			if !exists(target) || anchor != "" && !slices.Contains(anchors[target], anchor) {
				t.Errorf("%s: the link to %s is broken", page.Name, link)
			}
		}
	}
	require.Equal(t, "there are more than 100 links", checked > 100, true)
}

// Every page that a message or a comment names exists, and has the section that is quoted before it.
func TestReferences_Messages(t *testing.T) {
	t.Parallel()
	mention := regexp.MustCompile(
		`(?:"([A-Z][\w ]+)\\?" (?:in|of) )?\b(docs/\w+\.md|CONTRIBUTING\.md|scripts/release\.sh)`)
	sections := 0
	for _, file := range glob(t, "Makefile", "scripts/*.sh", "*/*.go", "*/*/*.go", "*/*/*/*.go", "cmd/*/*/*/*.go") {
		if strings.HasPrefix(file, "internal/testing/pages/") { // its test has pages of its own
			continue
		}
		for _, match := range mention.FindAllStringSubmatch(readFile(t, file), -1) {
			section, page := match[1], match[2]
			if !exists(page) {
				t.Errorf("%s names %s, which does not exist", file, page)
			} else if section != "" {
				sections++
				if !strings.Contains(readFile(t, page), "# "+section+"\n") {
					t.Errorf("%s names the section %q, which %s lacks", file, section, page)
				}
			}
		}
	}
	require.Equal(t, "at least five sections are named", sections >= 5, true)
}

// Every Go file that the guides for contributors name exists, in package redlock or at that path.
func TestReferences_Files(t *testing.T) {
	t.Parallel()
	found := 0
	var text string
	guides := []string{"CONTRIBUTING.md", "docs/architecture.md", "test/README.md", "test/controls/README.md"}
	for _, guide := range guides {
		text += readFile(t, guide)
	}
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

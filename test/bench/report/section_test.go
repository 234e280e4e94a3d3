package report

import (
	_ "embed"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"text/template"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

const (
	root           = "../../.."             // of the repository
	pageFile       = "docs/benchmarks.md"   // the summary, and the sections that most users need
	detailsFile    = "test/bench/README.md" // all other sections
	contentionFile = "test/bench/contention.svg"
)

var (
	//go:embed page.tmpl
	pageTemplate string

	//go:embed details.tmpl
	detailsTemplate string
)

// The templates of the pages give the published text for the published figures, and each section that has a template
// of its own is written to the page that has it.
func TestPages_Current(t *testing.T) {
	t.Parallel()
	published := readPages(t)
	both := published[pageFile] + "\n" + published[detailsFile] + "\n# "
	find := func(pattern string) string {
		match := regexp.MustCompile(pattern).FindStringSubmatch(both)
		if match == nil {
			t.Fatalf("the pages have no match for %q", pattern)
		}
		return match[1]
	}
	rowsOf := func(heading string) string { return find(`(?s)\n## ` + heading + `\n.*? --- \|\n(.*?)\n\n`) }
	data := map[string]any{
		"Machine":  find(`callers share (.*)\. .make bench`),
		"Commit":   find(`this page at commit .([\w-]+)`),
		"Stressed": rowsOf("Faults and TLS"),
		"HandOffs": rowsOf("Handoff"),
	}
	for key, source := range map[string]string{
		"Throughput": throughputTemplate, "Arrivals": arrivalsTemplate, "Contention": contentionTemplate,
		"Shared": sharedTemplate, "Renewal": renewalTemplate, "Matrix": matrixTemplate, "Recipes": recipesTemplate,
		"Deployments": deploymentsTemplate, "Random": randomTemplate,
	} {
		heading, _, _ := strings.Cut(source, "\n")
		section := find(`(?s)\n(` + heading + `\n.*?)\n#+ `)
		data[key] = section

		changed := heading + "\n\nNew figures.\n"
		for file, got := range withSection(readPages(t), changed) {
			require.Equal(t, file+" with a new "+heading, got, strings.Replace(published[file], section, changed, 1))
		}
	}
	for file, got := range renderPages(t, data) {
		require.Equal(t, file+" from its template", got, published[file])
	}
}

// readPages returns the text of both pages, by file.
func readPages(tb testing.TB) map[string]string {
	tb.Helper()
	return map[string]string{
		pageFile:    pages.ReadFile(tb, root, pageFile).Text,
		detailsFile: pages.ReadFile(tb, root, detailsFile).Text,
	}
}

// renderPages returns the text of both pages with data, by file.
func renderPages(tb testing.TB, data map[string]any) map[string]string {
	tb.Helper()
	return map[string]string{pageFile: render(tb, pageTemplate, data), detailsFile: render(tb, detailsTemplate, data)}
}

// writePages replaces the pages, and draws their chart again.
func writePages(b *testing.B, texts map[string]string) {
	for file, text := range texts {
		require.NoError(b, os.WriteFile(filepath.Join(root, file), []byte(text), 0o644))
	}
	require.NoError(b, os.WriteFile(filepath.Join(root, chartFile), []byte(chart(b)), 0o644))
}

// writeSection updates one section of a page and keeps the others. The pages name one machine, so use that.
func writeSection(b *testing.B, section string) { writePages(b, withSection(readPages(b), section)) }

// withSection puts section into the one of texts that has its heading, and returns them. A new section goes to
// detailsFile.
func withSection(texts map[string]string, section string) map[string]string {
	heading, _, _ := strings.Cut(section, "\n")
	file := detailsFile
	if strings.Contains(texts[pageFile], "\n"+heading+"\n") {
		file = pageFile
	}
	texts[file] = replaceSection(texts[file], section)
	return texts
}

// replaceSection replaces the part of doc that has the heading of section, or appends section.
func replaceSection(doc, section string) string {
	heading, _, _ := strings.Cut(section, "\n")
	before, rest, _ := strings.Cut(doc, "\n"+heading+"\n")
	if next := strings.Index(rest, "\n## "); next >= 0 {
		section += rest[next:]
	}
	return before + "\n" + section
}

// render executes a template with data.
func render(tb testing.TB, source string, data map[string]any) string {
	tb.Helper()
	var text strings.Builder
	if err := template.Must(template.New("").Parse(source)).Execute(&text, data); err != nil {
		tb.Fatal(err)
	}
	return text.String()
}

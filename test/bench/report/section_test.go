package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"

	"github.com/redlock-go/redlock/internal/testing/require"
)

const (
	root     = "../../.." // of the repository
	pageFile = "docs/benchmarks.md"
)

// writePage replaces the page, and draws its chart again.
func writePage(b *testing.B, text string) {
	require.NoError(b, os.WriteFile(filepath.Join(root, pageFile), []byte(text), 0o644))
	require.NoError(b, os.WriteFile(filepath.Join(root, chartFile), []byte(chart(b)), 0o644))
}

// writeSection updates one section of the page and keeps the others. The page names one machine, so use that.
func writeSection(b *testing.B, section string) {
	old, err := os.ReadFile(filepath.Join(root, pageFile))
	require.NoError(b, err)
	writePage(b, replaceSection(string(old), section))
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
func render(b *testing.B, source string, data map[string]any) string {
	var text strings.Builder
	if err := template.Must(template.New("").Parse(source)).Execute(&text, data); err != nil {
		b.Fatal(err)
	}
	return text.String()
}

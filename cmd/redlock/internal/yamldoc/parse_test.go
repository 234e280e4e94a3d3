package yamldoc

import (
	"fmt"
	"strings"
	"testing"
)

// An error gives the line and the cause, and never a value.
func TestParse_Invalid(t *testing.T) {
	for _, c := range []struct {
		text  string
		line  int
		cause string
	}{
		{"key_prefix: hush:", 1, "ends with a colon"},
		{"a: 1\nkey_prefix: app:hush: # c\nb: 1\n", 2, "ends with a colon"},
		{"---\r\na: 1\r\nb: hush:\r\n", 3, "ends with a colon"},
		{"a: 1\nb: hush: x\n", 2, "colon and a space"},
		{"nodes:\n\t- hush\n", 2, "tab"},
		{"nodes:\n  - a\n\t- hush\n", 3, "tab"},
		{"nodes:\n  - host: a\n\n \tport: 1\n", 4, "tab"},
		{"\ta: 1\n", 1, "tab"},
		{"a: 1\nb: *hush\n", 2, "special"},
		{"a: 1\nb: &hush\n", 2, "special"},
		{"a: 1\nb: !hush\n", 2, "special"},
		{"a: 1\nb: !!int hush\n", 2, "special"},
		{"a: 1\nb: @hush\n", 2, "special"},
		{"a: 1\nb: %hush\n", 2, "special"},
		{"a: 1\nb: >hush\n", 2, "special"},
		{"a: 1\nb: ,hush\n", 2, "special"},
		{"a: 1\nb: {hush}:x\n", 2, "closing bracket"},
		{"nodes:\n  - a\n  - [::1]:6379\n", 3, "quotes"},
		{"a: 1\nb: {{ hush }}\n", 2, "template"},
		{"a: 1\nb: 2\n  c: hush\n", 3, "indentation"},
		{"a:\n  - host: a\n    port: 1\n   db: hush\nb: 1\n", 4, "indentation"},
		{"a: 1\nb:\n    - x\n  - hush\n", 4, "indentation"},
		{"  a: 1\nb: hush\n", 2, "indentation"},
		{"a: 1\nb:hush\nc: 1\n", 2, "a space after the key"},
		{"b=hush\n\nc: 1\n", 1, "a space after the key"},
		{"a:\n- x\n-hush\nb: 1\n", 3, "dash"},
		{"a: 1\nb: - hush\n", 2, "dash"},
		{"hush: 1\nb: 1\nhush: 2\n", 3, "duplicate key; it is already set in line 1"},
		{"a: \"hush\nb: 1\nc: 1\n", 1, "not closed"},
		{"a: 1\nb: 'hush\nc: 1\nd: 'x'\n", 2, "not closed"},
		{"a: 1\nb: 'it's hush'\n", 2, "quote"},
		{"a: 1\nb: \"hush\", \"x\"\n", 2, "in brackets"},
		{"a: 1\nb: \"\\hush\"\n", 2, "backslash"},
		{"a: 1\nb: [x, hush\nc: 1\n", 2, `closing "]"`},
		{"a: 1\nb: {x: hush\nc: 1\n", 2, `closing "}"`},
		{"a: 1\nb: hush\xe9\nc: 1\n", 2, "UTF-8"},
		{"a: 1\nb: hush\x00\nc: 1\n", 2, "control character"},
		{"a:\n  b: 1\n  c:\u00a0hush\n  d: 1\n", 3, "non-breaking"},
		{"```yaml\na: hush\n```\n", 1, "code fence"},
		{"a: 1\nttl: 010\n", 2, "octal"},
		{"a: [b, 0_17]\n", 1, "octal"},
		{"a: &x [*x]\n", 1, "refers to itself"},
		{"a: 1\n---\n---\nb: hush\n", 4, "one YAML document"},
		{strings.Repeat("# comment\n", 7000) + "a: hush:\nb: 1\n", 7001, "ends with a colon"},
	} {
		_, err := Parse([]byte(c.text))
		got := fmt.Sprintln(err)
		hasLine := strings.Contains(got, fmt.Sprintf("line %d:", c.line)) ||
			strings.HasSuffix(got, fmt.Sprintln("line", c.line))
		if !hasLine || !strings.Contains(got, c.cause) || strings.Contains(got, "hush") {
			t.Errorf("%.60q: got %v, want line %d and %q", c.text, err, c.line, c.cause)
		}
	}
}

// Markers, empty documents, aliases and standard tags are accepted.
func TestParse_Valid(t *testing.T) {
	for _, text := range []string{
		"a: x", "---\na: x\n---", "a: x\n...\n", "...\na: x", "---\n---\n# c\na: x\n...\n---\n# c\n---\n...\n...\n",
		"%YAML 1.1\n---\na: x", "--- {a: x}", "a: !!str x", "b: &b {a: x}\n<<: *b", "a: x\r---\r",
		"a: x\nb: [0, 07, 010s, 0.10, '010']",
	} {
		var got struct{ A string }
		document, err := Parse([]byte(text))
		if err == nil {
			err = document.Decode(&got)
		}
		if err != nil || got.A != "x" {
			t.Errorf("%q: got %q, %v", text, got.A, err)
		}
	}
}

// FuzzParse checks that no input causes a panic.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"", "---", "a: &b [c, {d: 'e'}]\n<<: *b\n", "a: b:\n\t- \"c\n"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = Parse(data) })
}

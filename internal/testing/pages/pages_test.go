package pages

import (
	"fmt"
	"testing"
)

// Every block, table, link, anchor and span is found. One that is missed would go unchecked.
func TestPage_Parse(t *testing.T) {
	p := Page{Name: "p", Text: "# The first\n" +
		"See [a guide](docs/a.md#b) and `code`.\n\n" +
		"    make test\n\n    make lint\n\n" +
		"```go\na := 1\n\n    b := 2\n# no heading, [no link](nowhere)\n```\n" +
		"* a list\n  ```yaml\n  ttl: 1s\n  ```\n" +
		"## What `it` does, and why\n" +
		"| one | two |\n| --- | --- |\n| `a\\|b` | |\n\n" +
		"| three |\n| --- |\n| e |\na sentence\n    that goes on here\n" +
		"~~~\n| no | table |\n"}
	for what, c := range map[string]struct{ got, want any }{
		"blocks": {p.Blocks(), []Block{
			{"p", 4, Indented, "make test\n\nmake lint"},
			{"p", 9, "go", "a := 1\n\nb := 2\n# no heading, [no link](nowhere)"},
			{"p", 16, "yaml", "ttl: 1s"},
			{"p", 29, "", "| no | table |"},
		}},
		"tables": {p.Tables(), []Table{
			{"p", []string{"one", "two"}, [][]string{{"`a|b`", ""}}},
			{"p", []string{"three"}, [][]string{{"e"}}},
		}},
		"links":   {p.Links(), []string{"docs/a.md#b"}},
		"anchors": {p.Anchors(), []string{"the-first", "what-it-does-and-why"}},
		"spans":   {Spans("a `b` and `c d`"), []string{"b", "c d"}},
	} {
		if got, want := fmt.Sprintf("%q", c.got), fmt.Sprintf("%q", c.want); got != want {
			t.Errorf("%s: got\n%s, want\n%s", what, got, want)
		}
	}
}

//go:build unix && full

package cli_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A file that would be expensive to decode is rejected by a limit, in little processor time.
func TestInput_LargeFile(t *testing.T) {
	b := newBed(t, 0)
	numbered := func(format string, n int) string {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, format, i, i+1)
		}
		return text.String()
	}
	for _, c := range []struct{ text, cause string }{
		{strings.Repeat("ttl: 1s\n", 5000), "duplicate key"},
		{numbered("k%d: %d\n", 70000), "too many keys"},
		{"nodes:\n- {" + numbered("k%d%d,", 5000) + "}", "too many keys"},
		{"nodes: [" + strings.Repeat("a,", 500000) + "]", "too many keys and list entries"},
		{"a0: &a0 {a: 1}\n" + numbered("a%[2]d: &a%[2]d {<<: [*a%[1]d, *a%[1]d, *a%[1]d]}\n", 14), "aliases"},
		{"nodes: " + strings.Repeat("[", 5000) + strings.Repeat("]", 5000), "nested too deeply"},
		{numbered("%%TAG !a%d! %d\n", 5000) + "---\nttl: 1s", "directives"},
		{`{"nodes": [[` + strings.Repeat("{},", 300000) + "1]]}", "too many entries"},
	} {
		b.write("config", c.text)
		p := b.start("redlock run --config config job -- true")
		p.wait(78, c.cause)
		if used := p.cmd.ProcessState.UserTime(); used > 3*time.Second {
			t.Errorf("%.30q: took %v of processor time", c.text, used)
		}
	}
}

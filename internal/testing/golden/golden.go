// Package golden compares the output of a test with a file in the repository.
package golden

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

var update = flag.Bool("update", false, "rewrite the golden files instead of comparing with them")

// contextLines is how many lines a failure shows before and after the first difference.
const contextLines = 3

// Compare requires that file contains got. With the flag -update, it rewrites the file instead. A failure
// names updateCommand, which must do that from the top of the repository.
func Compare(t testing.TB, file, got, updateCommand string) {
	t.Helper()
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(got), 0o600))
	}
	gotLines := strings.Split(got, "\n")
	wantLines := strings.Split(Read(t, file), "\n")
	if slices.Equal(gotLines, wantLines) {
		return
	}
	first := 0
	for first < min(len(gotLines), len(wantLines)) && gotLines[first] == wantLines[first] {
		first++
	}
	t.Fatalf("%s differs from line %d on\ngot:\n%swant:\n%s"+
		"If the change is intended, run this at the top of the repository, and review the difference:\n\t%s",
		file, first+1, excerpt(gotLines, first), excerpt(wantLines, first), updateCommand)
}

// Read returns the text of a file, with LF at the end of each line.
func Read(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(file) //nolint:gosec // a file of this repository
	require.NoError(t, err)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// excerpt returns the numbered lines around the one at index marked.
func excerpt(lines []string, marked int) string {
	var text strings.Builder
	for i := max(0, marked-contextLines); i < min(len(lines), marked+contextLines+1); i++ {
		mark := " "
		if i == marked {
			mark = ">"
		}
		fmt.Fprintf(&text, "%s %4d  %s\n", mark, i+1, lines[i])
	}
	return text.String()
}

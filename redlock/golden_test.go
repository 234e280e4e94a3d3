package redlock_test

import (
	"flag"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

var update = flag.Bool("update", false, "rewrite the golden files instead of comparing with them")

// An errorCase is an error that a user can meet, and the way to cause it.
type errorCase struct {
	what string
	err  func(t *testing.T) error
}

// compareWithGolden requires that file contains got. After an intended change, rewrite the files with
//
//	go test ./redlock -run TestGolden -update
func compareWithGolden(t *testing.T, file, got string) {
	t.Helper()
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(got), 0o600))
	}
	want := strings.Split(readFile(t, file), "\n")
	for i, line := range strings.Split(got, "\n") {
		if i >= len(want) || line != want[i] {
			t.Fatalf("line %d of %s is now\n%s\nwant\n%s", i+1, file, line, want[min(i, len(want)-1)])
		}
	}
	if n := strings.Count(got, "\n") + 1; n != len(want) {
		t.Fatalf("%s has %d lines, want %d", file, len(want), n)
	}
}

// readFile returns the text of a file, with LF at the end of each line.
func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// linuxErrorTexts replaces the system's error texts with those of Linux.
var linuxErrorTexts = strings.NewReplacer(syscall.ENOENT.Error(), "no such file or directory",
	syscall.ECONNREFUSED.Error(), "connection refused", syscall.ECONNRESET.Error(), "connection reset by peer")

package redlock_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/golden"
)

// An errorCase is an error that a user can meet, and the way to cause it.
type errorCase struct {
	what string
	err  func(t *testing.T) error
}

// compareWithGolden requires that file contains got.
func compareWithGolden(t *testing.T, file, got string) {
	t.Helper()
	golden.Compare(t, file, got, "go test ./redlock -run TestGolden -update")
}

// linuxErrorTexts replaces the system's error texts with those of Linux.
var linuxErrorTexts = strings.NewReplacer(syscall.ENOENT.Error(), "no such file or directory",
	syscall.ECONNREFUSED.Error(), "connection refused", syscall.ECONNRESET.Error(), "connection reset by peer")

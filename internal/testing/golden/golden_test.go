package golden_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/golden"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// A recorder is a test that only notes its failure.
type recorder struct {
	testing.TB
	failure error
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Errorf(format, args...) }

// A failure shows the lines around the difference and the command that updates the file.
func TestCompare(t *testing.T) {
	file := filepath.Join(t.TempDir(), "golden")
	require.NoError(t, os.WriteFile(file, []byte("a\r\nb\r\nc"), 0o600))
	golden.Compare(t, file, "a\nb\nc", "make golden")
	for got, want := range map[string]string{
		"a\nx\nc":    "got:\n     1  a\n>    2  x\n     3  c\nwant:\n     1  a\n>    2  b\n     3  c\n",
		"a\nb":       ">    3  c\n",
		"a\nb\nc\nd": ">    4  d\n",
	} {
		r := &recorder{TB: t}
		golden.Compare(r, file, got, "make golden")
		require.ErrorContains(t, r.failure, want, "make golden")
	}
}

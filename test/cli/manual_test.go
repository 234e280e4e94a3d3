//go:build unix

package cli_test

import (
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// The examples in the manual succeed, and those with a script run it.
func TestManual_Examples(t *testing.T) {
	b := newBed(t, 1)
	b.write("job.sh", "echo the script ran")
	for _, row := range pages.Rows(t, "../..", "Command line", "Purpose") {
		line := pages.Spans(row[0])[0]
		ran := strings.Contains(b.run(line, 0), "the script ran")
		require.Equal(t, line+": ran the script", ran, strings.Contains(line, "job.sh"))
	}
}
